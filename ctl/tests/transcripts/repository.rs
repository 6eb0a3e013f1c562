//! Backups of volumes and their restores, with the replies that a leader would give.

use prost::Message;
use skep_proto::skep::{
    Backup, BackupRun, BackupRuns, KeptData, ListBackupsResponse, ListLocalVolumesResponse,
    ReadBackupResponse, RepositorySummary, RestoreVolumeResponse, RunVolume, backup,
    backup_run::{Kind, Phase},
};
use tonic::Status;

use crate::support::{FakeDaemon, World};

fn answer(daemon: &FakeDaemon, method: &str, reply: impl Message) {
    daemon.world().answer_next(method, Ok(reply.encode_to_vec()));
}

fn saved(kind: backup::Kind) -> Backup {
    Backup {
        id: "5f0c2a91".repeat(8),
        kind: kind.into(),
        volume: "db".into(),
        slot: 1,
        size_bytes: 2048,
        ..Default::default()
    }
}

fn run(kind: Kind, phase: Phase) -> BackupRun {
    let backup = Some(saved(backup::Kind::Files));
    BackupRun {
        number: 1,
        kind: kind.into(),
        phase: phase.into(),
        volumes: vec![RunVolume { name: "db".into(), slot: 1, backup }],
        hostname: "w2".into(),
        ..Default::default()
    }
}

fn listed(runs: impl IntoIterator<Item = BackupRun>) -> BackupRuns {
    BackupRuns { runs: runs.into_iter().collect(), ..Default::default() }
}

/// Answers the calls with which `volume restore` finds the newest backup.
fn has_backup(daemon: &FakeDaemon, kind: backup::Kind) {
    answer(daemon, "GetRepository", RepositorySummary::default());
    answer(daemon, "ListBackups", ListBackupsResponse { backups: vec![saved(kind)] });
}

#[test]
fn an_old_leader_is_named_as_the_cause() {
    let printed = FakeDaemon::start(World::active()).skep(&["backup", "run"]);
    assert!(printed.contains("stock manager") && printed.ends_with("exit 1\n"), "{printed}");
}

#[test]
fn a_backup_of_all_fails_if_data_has_lost_its_label() {
    let daemon = FakeDaemon::start(World::active());
    let coverage = skep_proto::skep::local_data::Coverage::Ended.into();
    let data =
        skep_proto::skep::LocalData { name: "uploads".into(), coverage, ..Default::default() };
    answer(
        &daemon,
        "GetRepository",
        RepositorySummary { local_data: vec![data], ..Default::default() },
    );
    answer(&daemon, "StartBackupRuns", listed([]));

    assert_eq!(
        daemon.skep(&["backup", "run"]),
        "! Error: no longer saved: uploads; set the label skep.volume-backup of its service again, or to off\nexit 1\n"
    );
}

#[test]
fn one_failed_backup_fails_the_command_and_hides_no_result() {
    let daemon = FakeDaemon::start(World::active());
    answer(&daemon, "GetRepository", RepositorySummary::default());
    let state = |phase| BackupRun { number: 2, volumes: Vec::new(), ..run(Kind::Swarm, phase) };
    let started = [run(Kind::Volumes, Phase::Waiting), state(Phase::Waiting)];
    answer(&daemon, "StartBackupRuns", listed(started));
    let done = BackupRun {
        stopped_service_names: vec!["shop_db".into()],
        downtime_millis: 1200,
        ..run(Kind::Volumes, Phase::Done)
    };
    let failed = BackupRun { message: "the repository is full".into(), ..state(Phase::Failed) };
    answer(&daemon, "ListBackupRuns", listed([done, failed]));
    assert_eq!(
        daemon.skep(&["backup", "run"]),
        "db (2.0 KiB) backed up as 5f0c2a91, with shop_db stopped for 1.2s\n\
         ! Error: the backup of the swarm's state has failed: the repository is full\nexit 1\n"
    );
}

#[test]
fn a_restore_shows_its_progress_and_no_downtime_of_pending_tasks() {
    let daemon = FakeDaemon::start(World::active());
    has_backup(&daemon, backup::Kind::Files);
    answer(&daemon, "RestoreBackups", listed([run(Kind::Restore, Phase::Waiting)]));
    let downloading = run(Kind::Restore, Phase::Downloading);
    let half = BackupRun { done_bytes: 1024, total_bytes: 2048, ..downloading };
    answer(&daemon, "ListBackupRuns", listed([half]));
    let done = BackupRun { downtime_millis: 300, ..run(Kind::Restore, Phase::Done) };
    answer(&daemon, "ListBackupRuns", listed([done]));
    let printed = daemon.skep(&["volume", "restore", "--yes", "db"]);
    assert!(printed.starts_with("db (2.0 KiB) restored on w2 from 5f0c2a91 ("), "{printed}");
    assert!(printed.ends_with("ago)\n! db: downloading, 1.0 KiB of 2.0 KiB\n"), "{printed}");
}

#[test]
fn all_volumes_are_restored_only_after_a_yes() {
    let daemon = FakeDaemon::start(World::active());
    let plan = || listed([run(Kind::Restore, Phase::Waiting)]);
    answer(&daemon, "RestoreBackups", plan());
    let printed = daemon.skep(&["volume", "restore", "--all"]);
    assert!(printed.contains("5f0c2a91") && printed.ends_with("add --yes\nexit 1\n"), "{printed}");

    answer(&daemon, "RestoreBackups", plan());
    let printed = daemon.skep(&["volume", "restore", "--all", "--yes", "--detach"]);
    assert!(printed.contains("5f0c2a91"), "{printed}");
    assert!(printed.ends_with("Started the restore of db\n"), "{printed}");

    let warnings = vec!["db cannot be restored: no node is ready".to_owned()];
    let skipped_volumes = vec!["db".to_owned()];
    answer(
        &daemon,
        "RestoreBackups",
        BackupRuns { warnings, skipped_volumes, ..Default::default() },
    );
    let printed = daemon.skep(&["volume", "restore", "--all", "--yes"]);
    assert!(printed.contains("no node is ready") && printed.ends_with("exit 1\n"), "{printed}");

    let warnings = vec!["no service claims the backups of old".to_owned()];
    answer(&daemon, "RestoreBackups", BackupRuns { warnings, ..Default::default() });
    let printed = daemon.skep(&["volume", "restore", "--all", "--yes"]);
    assert!(printed.contains("of old") && printed.ends_with("needs a restore.\n"), "{printed}");
}

#[test]
fn the_file_of_a_dump_appears_only_when_it_is_complete() {
    let daemon = FakeDaemon::start(World::active());
    let path = daemon.socket().with_file_name("dump.sql");
    for is_end in [false, true] {
        has_backup(&daemon, backup::Kind::Dump);
        answer(&daemon, "ReadBackup", ReadBackupResponse { data: "SELECT 1".into(), is_end });
        let printed = daemon.skep(&["volume", "restore", "-o", path.to_str().unwrap(), "db"]);
        assert_eq!(printed.ends_with("exit 1\n"), !is_end, "{printed}");
        assert_eq!(std::fs::read_to_string(&path).ok().as_deref(), is_end.then_some("SELECT 1"));
    }
}

#[test]
fn a_dump_is_not_taken_for_a_restored_volume() {
    let daemon = FakeDaemon::start(World::active());
    has_backup(&daemon, backup::Kind::Dump);
    let printed = daemon.skep(&["volume", "restore", "--stop", "--output", "dump.sql", "db"]);
    assert!(printed.contains("only writes a file") && printed.ends_with("exit 2\n"), "{printed}");
}

#[test]
fn the_id_of_kept_data_also_works_with_a_repository() {
    let daemon = FakeDaemon::start(World::active());
    let kept = KeptData { id: "0000aaaa".into(), ..Default::default() };
    answer(&daemon, "GetRepository", RepositorySummary::default());
    let volumes = ListLocalVolumesResponse { kept: vec![kept.clone()], ..Default::default() };
    answer(&daemon, "ListLocalVolumes", volumes);
    answer(
        &daemon,
        "RestoreVolume",
        RestoreVolumeResponse { operation: None, restored: Some(kept) },
    );
    let printed = daemon.skep(&["volume", "restore", "--dry-run", "--id", "0000aaaa", "db"]);
    assert!(printed.starts_with("db would be restored on from 0000aaaa"), "{printed}");
}

#[test]
fn a_backup_without_an_operation_is_cancelled_through_an_outage() {
    let daemon = FakeDaemon::start(World::active());
    let idle = Status::failed_precondition("it has no operation in progress");
    daemon.world().refuse("CancelVolumeOperations", idle);
    for group in ["volume", "backup"] {
        answer(&daemon, "CancelBackupRuns", listed([run(Kind::Volumes, Phase::Uploading)]));
        daemon.world().answer_next("ListBackupRuns", Err(Status::unavailable("no leader")));
        answer(&daemon, "ListBackupRuns", listed([run(Kind::Volumes, Phase::Cancelled)]));
        assert_eq!(daemon.skep(&[group, "cancel", "db"]), "the backup of db: cancelled\n");
    }
}

#[test]
fn options_that_contradict_each_other_are_refused() {
    let daemon = FakeDaemon::start(World::active());
    for line in [
        "backup restore --new-machines --force file",
        "backup restore --password-file password file",
        "backup restore --repository /backups",
        "backup repository add /backups",
        "backup repository add --password-file - --env-file - /backups",
        "volume restore --all db",
        "volume restore --as new db other",
    ] {
        let printed = daemon.skep(&Vec::from_iter(line.split(' ')));
        assert!(printed.ends_with("exit 2\n"), "{line}: {printed}");
    }
}
