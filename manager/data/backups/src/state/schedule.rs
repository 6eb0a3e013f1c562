//! Backups at regular times, written by the leader alone.
//!
//! What is due follows from the names of the files, so that a restart or another leader changes
//! nothing. Managers can share a folder, also with other swarms. Files with a date in the future
//! are ignored and kept: their clock or this one is wrong.

use std::{
    convert::Infallible,
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use anyhow::Context as _;
use parking_lot::Mutex;
use skep_backup_file::{NewFile, Passphrase, Writer};
use skep_ca::date_watch::TOLERANCE_SECONDS;
use skep_work::{Activity, Attempts, Failure};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{BackupOptions, BackupSource, Capture};

/// The interval between checks for whether a backup is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Pause after a backup that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// A backup that takes longer counts as failing: its folder may hang.
const SLOW_AFTER: Duration = Duration::from_secs(120);

const PREFIX: &str = "skep-";
const SUFFIX: &str = ".backup";

/// The state of the schedule, for metrics. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct ScheduleStatus(Arc<Mutex<ScheduleState>>);

/// See [`ScheduleStatus`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScheduleState {
    /// Time between two backups; zero without a schedule.
    pub every: Duration,
    /// When the newest backup in the folder was made.
    pub newest: Option<SystemTime>,
    /// The size of the newest backup.
    pub newest_bytes: u64,
    /// Backups that failed since the start of the daemon.
    pub failures: u64,
}

impl ScheduleStatus {
    /// Returns the current state of the schedule.
    pub fn get(&self) -> ScheduleState {
        *self.0.lock()
    }

    fn update(&self, change: impl FnOnce(&mut ScheduleState)) {
        change(&mut self.0.lock());
    }
}

/// The manager that this daemon runs.
pub struct LocalManager {
    /// The source from which backups read the manager's state.
    pub source: BackupSource,
    /// The ID of its swarm.
    pub cluster_id: String,
    /// Whether it is the leader.
    pub leads: bool,
}

/// When and where backups are written.
#[derive(Clone)]
pub struct Schedule {
    folder: PathBuf,
    every: Duration,
    keep: usize,
    passphrase: Option<Passphrase>,
}

impl Schedule {
    /// Creates the schedule, or returns `None` if the options name no folder. Also creates the
    /// folder and reads the passphrase, so that a mistake shows at startup.
    pub fn new(options: &BackupOptions) -> anyhow::Result<Option<Schedule>> {
        let Some(folder) = &options.backup_dir else { return Ok(None) };
        let made = DirBuilder::new().recursive(true).mode(0o700).create(folder);
        made.with_context(|| format!("--backup-dir {} cannot be created", folder.display()))?;
        let passphrase = options.backup_passphrase_file.as_deref().map(Passphrase::read);
        let passphrase = passphrase.transpose().context("--backup-passphrase-file")?;
        if passphrase.is_none() {
            warn!(
                folder = %folder.display(),
                "backups are not sealed: who can read the folder controls the swarm; set --backup-passphrase-file"
            );
        }
        let keep = options.backup_keep as usize;
        Ok(Some(Schedule { folder: folder.clone(), every: options.backup_every, keep, passphrase }))
    }

    /// Writes backups when they are due, until `shutdown`.
    pub async fn run(
        self,
        manager: impl Fn() -> Option<LocalManager>,
        status: ScheduleStatus,
        shutdown: CancellationToken,
    ) {
        status.update(|state| state.every = self.every);
        let mut written = None;
        let mut attempts = Attempts::new(Activity::Backup, String::new());

        loop {
            let is_retry = attempts.has_failed();
            let result = tokio::select! {
                result = self.write_if_due(&manager, &status, &mut written, is_retry) => result,
                never = self.fail_while_slow(&mut attempts) => match never {},
                () = shutdown.cancelled() => return,
            };

            let pause = match result {
                Ok(()) => {
                    attempts.succeeded();
                    CHECK_INTERVAL.min(self.every)
                }
                Err(error) => {
                    let error = format!("{error:#}; folder: {}", self.folder.display());
                    attempts
                        .failed(Failure::new("the backup failed; it will be tried again", error));
                    status.update(|state| state.failures += 1);
                    RETRY_PAUSE.min(self.every)
                }
            };

            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = shutdown.cancelled() => return,
            }
        }
    }

    async fn fail_while_slow(&self, attempts: &mut Attempts) -> Infallible {
        tokio::time::sleep(SLOW_AFTER).await;
        loop {
            let error = format!("the folder {} may hang", self.folder.display());
            attempts.failed(Failure::new("the backup does not finish", error));
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Writes a backup if one is due. `written` is when this process last wrote one, so that a
    /// clock that jumps cannot make it write more often.
    pub(super) async fn write_if_due(
        &self,
        manager: impl Fn() -> Option<LocalManager>,
        status: &ScheduleStatus,
        written: &mut Option<Instant>,
        is_retry: bool,
    ) -> anyhow::Result<()> {
        let Some(LocalManager { source, cluster_id, .. }) = manager() else { return Ok(()) };
        let cluster = cluster_id.clone();
        let now = SystemTime::now();
        let newest =
            self.blocking(move |schedule| Ok(schedule.files(&cluster, now)?.pop())).await?;
        status.update(|state| {
            state.newest = newest.as_ref().map(|file| file.time);
            state.newest_bytes = newest.as_ref().map_or(0, |file| file.bytes);
        });
        let is_early = written.is_some_and(|at| at.elapsed() < self.every);
        // The folder may have been slow, so this asks again.
        if !manager().is_some_and(|manager| manager.leads) {
            return Ok(());
        }
        // After a long gap the date may be wrong, and the new backup must replace no other.
        let gap_max =
            self.every.saturating_add(Duration::from_secs(TOLERANCE_SECONDS.unsigned_abs()));
        let follows_gap = newest.as_ref().is_some_and(|file| is_due(file.time, now, gap_max));
        if is_early || newest.is_some_and(|file| !is_due(file.time, now, self.every)) {
            // The last attempt may have written its backup, and failed to delete the old ones.
            if is_retry {
                self.blocking(move |schedule| schedule.delete_old(&cluster_id, now)).await?;
            }
            return Ok(());
        }
        let began = Instant::now();
        let file = self.write(source.capture().await?, cluster_id, now, follows_gap).await?;
        *written = Some(began);
        status.update(|state| {
            state.newest = Some(file.time);
            state.newest_bytes = file.bytes;
        });
        info!(file = %file.path.display(), bytes = file.bytes, "the swarm is backed up");
        Ok(())
    }

    /// Writes a backup, and deletes old ones once it was verified, unless it `keeps_all`.
    async fn write(
        &self,
        capture: Capture,
        cluster: String,
        now: SystemTime,
        keeps_all: bool,
    ) -> anyhow::Result<BackupFile> {
        self.blocking(move |schedule| {
            let path = schedule.folder.join(name(&cluster, now));
            let bytes = schedule.save(capture, &path)?;
            if !keeps_all {
                schedule.delete_old(&cluster, now)?;
            }
            Ok(BackupFile { path, time: now, bytes })
        })
        .await
    }

    async fn blocking<R: Send + 'static>(
        &self,
        work: impl FnOnce(Schedule) -> anyhow::Result<R> + Send + 'static,
    ) -> anyhow::Result<R> {
        let schedule = self.clone();
        tokio::task::spawn_blocking(move || work(schedule)).await?
    }

    fn save(&self, capture: Capture, path: &Path) -> anyhow::Result<u64> {
        let passphrase = self.passphrase.as_ref();
        let (facts, content) = capture.measure();
        let new = NewFile::create(path, false)?;
        let mut writer = Writer::new(new.file(), &facts, passphrase)?;
        content
            .write_to(&mut writer)
            .with_context(|| format!("cannot write {}", path.display()))?;
        writer.finish()?;
        // Frees the objects of that moment before the file is read back.
        drop(content);
        Ok(new.keep(passphrase)?.1)
    }

    fn delete_old(&self, cluster: &str, now: SystemTime) -> anyhow::Result<()> {
        let files = self.files(cluster, now)?;
        let surplus = files.len().saturating_sub(self.keep);
        for old in &files[..surplus] {
            match fs::remove_file(&old.path) {
                // Another manager may have deleted it.
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(error)
                        .with_context(|| format!("cannot delete {}", old.path.display()));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Lists the backup files of this swarm that a schedule wrote up to `now`, oldest first. All
    /// other files are ignored.
    fn files(&self, cluster: &str, now: SystemTime) -> anyhow::Result<Vec<BackupFile>> {
        let listed = || format!("cannot list {}", self.folder.display());
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.folder).with_context(listed)? {
            let entry = entry.with_context(listed)?;
            let Some(time) = time_in(&entry.file_name().to_string_lossy(), cluster) else {
                continue;
            };
            // The file may just have been deleted.
            let Ok(found) = entry.metadata() else { continue };
            if found.is_file() && time <= now {
                files.push(BackupFile { path: entry.path(), time, bytes: found.len() });
            }
        }
        files.sort_by_key(|file| file.time);
        Ok(files)
    }
}

struct BackupFile {
    path: PathBuf,
    time: SystemTime,
    bytes: u64,
}

/// Returns whether the next backup is due, because `every` has passed since the newest one.
fn is_due(newest: SystemTime, now: SystemTime, every: Duration) -> bool {
    let distance = now.duration_since(newest).unwrap_or_default();
    // Names have no fractions of a second.
    distance + Duration::from_millis(999) >= every
}

/// Returns a backup's file name, such as `skep-CLUSTER-2026-01-02T15-04-05Z.backup`. The names of
/// one swarm sort by time.
pub(super) fn name(cluster: &str, time: SystemTime) -> String {
    let time = humantime::format_rfc3339_seconds(time).to_string().replace(':', "-");
    format!("{PREFIX}{cluster}-{time}{SUFFIX}")
}

/// Parses the time from the file name of a backup of this swarm.
fn time_in(name: &str, cluster: &str) -> Option<SystemTime> {
    let time = name.strip_prefix(PREFIX)?.strip_prefix(cluster)?.strip_prefix('-')?;
    let (day, clock) = time.strip_suffix(SUFFIX)?.split_once('T')?;
    humantime::parse_rfc3339(&format!("{day}T{}", clock.replace('-', ":"))).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn at(text: &str) -> SystemTime {
        humantime::parse_rfc3339(text).unwrap()
    }

    #[test]
    fn names_tell_the_swarm_and_the_time() {
        let time = at("2026-01-02T15:04:05Z");
        let name = name("c1", time);
        assert_eq!(name, "skep-c1-2026-01-02T15-04-05Z.backup");
        assert_eq!(time_in(&name, "c1"), Some(time));
        for (name, cluster) in [
            (name.as_str(), "c2"),
            (name.as_str(), "c"),
            ("keep-c1-2026-01-02T15-04-05Z.backup", "c1"),
            ("skep-c1-2026-01-02T15-04-05Z.backup.old", "c1"),
            ("skep-c1-yesterday.backup", "c1"),
        ] {
            assert_eq!(time_in(name, cluster), None, "{name}");
        }
    }

    #[test]
    fn a_backup_is_due_after_its_interval() {
        let newest = at("2026-01-02T15:00:00Z");
        for (now, due) in [("2026-01-02T15:59:00Z", false), ("2026-01-02T16:00:00Z", true)] {
            assert_eq!(is_due(newest, at(now), HOUR), due, "{now}");
        }
    }

    #[test]
    fn only_old_backups_of_this_swarm_are_deleted_and_one_from_the_future_does_not_count() {
        let folder = tempfile::tempdir().unwrap();
        let schedule =
            Schedule { folder: folder.path().into(), every: HOUR, keep: 2, passphrase: None };
        let time = |hour: u64| at("2026-01-02T00:00:00Z") + HOUR * hour as u32;
        let mut names: Vec<String> = (1..=4).map(|hour| name("c1", time(hour))).collect();
        let others = [
            name("c1", time(30)),
            name("c2", time(0)),
            "notes".to_owned(),
            "skep-c1-old.backup".to_owned(),
        ];
        names.extend(others.clone());
        names.iter().for_each(|name| fs::write(folder.path().join(name), "").unwrap());
        schedule.delete_old("c1", time(4)).unwrap();
        let mut left: Vec<String> = fs::read_dir(folder.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        left.sort();
        let mut expected = [&names[2..4], &others].concat();
        expected.sort();
        assert_eq!(left, expected);
        assert_eq!(schedule.files("c1", time(4)).unwrap().pop().unwrap().time, time(4));
    }
}
