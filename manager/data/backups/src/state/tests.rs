//! The state of a single manager, with a real raft node and real files.

use std::{
    fs,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use bytes::Bytes;
use futures::{TryStreamExt as _, future::BoxFuture};
use rand::{SeedableRng as _, rngs::StdRng};
use skep_backup_file::{Passphrase, Reader};
use skep_ca::Clock;
use skep_proto::skep::backups_server::Backups as _;
use skep_raft::{
    storage::{FileLog, FileLogConfig, RealDisk},
    *,
};
use skep_store::Store;
use tempfile::TempDir;

use super::*;
use crate::SwarmState as _;

/// The state machine and the transport of a group that has one member and no writes.
struct Idle;

impl StateMachine for Idle {
    fn apply(&mut self, _: Vec<Committed>) -> Result<(), ApplyError> {
        Ok(())
    }
    fn refused(&mut self, _: Ticket, _: Refusal) {}
    fn leading(&mut self, _: Epoch, _: u64) {}
    fn following(&mut self) {}
    fn snapshot(&self) -> SnapshotWriter {
        Box::new(|_| Ok(Vec::new().into()))
    }
    fn restore(&mut self, _: u64, _: Bytes) -> Result<Membership, RestoreError> {
        Err(RestoreError::new("it never restarts"))
    }
}

impl Transport for Idle {
    fn send(&self, _: &Member, _: skep_proto::raftpb::Message) {}
    fn members_changed(&self, _: &Membership, _: RaftId) {}
    fn probe(&self, _: &str) -> BoxFuture<'static, Result<(), ProbeError>> {
        Box::pin(std::future::pending())
    }
}

async fn manager() -> (TempDir, BackupSource) {
    let folder = tempfile::tempdir().unwrap();
    let keys = Keyring { current: DataKey::new([7; 32]), older: vec![] };
    let disk = Arc::new(RealDisk::open(folder.path()).unwrap());
    let log = FileLog::new(disk, &keys, FileLogConfig::default());
    let way = Start::Bootstrap { node_id: "one".into(), addr: "nowhere:0".into() };
    let raft = start(Config::new(Timing::fast(), 1), way, log, Idle, Arc::new(Idle)).await.unwrap();
    let store = Store::new(Arc::new(SystemTime::now), StdRng::seed_from_u64(1));
    let membership_to_wire = |_: &Membership| Default::default();
    (folder, BackupSource { raft, store, clock: Clock::system(), membership_to_wire })
}

/// Runs two rounds of an hourly schedule that keeps one file, beside an empty one of this age.
/// Returns the files, the oldest first.
async fn scheduled_files(
    minutes: u64,
    leads: bool,
    mut written: Option<Instant>,
    passphrase: Option<&str>,
) -> Vec<Vec<u8>> {
    let (state, source) = manager().await;
    let folder = tempfile::tempdir().unwrap();
    let time = SystemTime::now() - Duration::from_secs(60 * minutes);
    fs::write(folder.path().join(schedule::name("c1", time)), "").unwrap();
    let file = state.path().join("passphrase");
    fs::write(&file, passphrase.unwrap_or_default()).unwrap();
    let options = BackupOptions {
        backup_dir: Some(folder.path().into()),
        backup_every: EVERY_DEFAULT,
        backup_keep: 1,
        backup_passphrase_file: passphrase.map(|_| file),
    };
    let manager = || Some(LocalManager { source: source.clone(), cluster_id: "c1".into(), leads });
    let schedule = Schedule::new(&options).unwrap().unwrap();
    for _ in 0..2 {
        schedule.write_if_due(manager, &Default::default(), &mut written, false).await.unwrap();
    }
    let mut paths =
        Vec::from_iter(folder.path().read_dir().unwrap().map(|file| file.unwrap().path()));
    paths.sort();
    paths.iter().map(|path| fs::read(path).unwrap()).collect()
}

/// Says of each of the [`scheduled_files`] whether it is the old one, or was written in the test.
fn ages(files: &[Vec<u8>]) -> String {
    let ages = files.iter().map(|file| if file.is_empty() { "old" } else { "new" });
    ages.collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn the_leader_replaces_a_file_when_it_is_due_but_not_after_a_long_gap() {
    for (minutes, leads, expected) in
        [(30, true, "old"), (70, false, "old"), (70, true, "new"), (200, true, "old new")]
    {
        let files = scheduled_files(minutes, leads, None, None).await;
        assert_eq!(ages(&files), expected, "{minutes} minutes");
    }
}

#[tokio::test]
async fn a_scheduled_file_needs_its_passphrase() {
    let file = scheduled_files(70, true, None, Some("secret")).await.remove(0);
    let opens = |passphrase: Option<Passphrase>| {
        Reader::open(&file[..], passphrase.as_ref()).and_then(|reader| reader.verify()).is_ok()
    };
    assert!(opens(Passphrase::new("secret")) && !opens(None));
}

#[tokio::test]
async fn a_sealed_state_opens_only_whole_and_with_its_password() {
    let (_folder, source) = manager().await;
    let file = source.seal("secret").await.unwrap().to_vec();
    source.verify(file.clone(), "secret").await.unwrap();
    source.verify(file[..file.len() - 1].into(), "secret").await.unwrap_err();
    source.verify(file, "other").await.unwrap_err();
}

#[tokio::test]
async fn a_manager_that_may_lack_writes_gives_no_backup() {
    let (_folder, source) = manager().await;
    let service = BackupService::new(source.clone());
    let create = || service.create_backup(tonic::Request::new(Default::default()));
    let parts: Vec<_> = create().await.unwrap().into_inner().try_collect().await.unwrap();
    let sent: usize = parts.iter().map(|part| part.content.len()).sum();
    assert_eq!(sent as u64, parts[0].facts.as_ref().unwrap().content_bytes);
    source.raft.stop(true).await;
    assert_eq!(create().await.err().unwrap().code(), tonic::Code::Unavailable);
}

#[tokio::test]
async fn a_clock_that_jumps_does_not_replace_files_more_often() {
    // By the date, the file is 70 minutes old and so due. But this leader has just written one.
    let last_written_at = Some(Instant::now());
    let files = scheduled_files(70, true, last_written_at, None).await;
    assert_eq!(ages(&files), "old");
}
