//! Finds out from when until when this manager did not run, or knew no leader.
//!
//! While it knows a leader, it sets the modification time of a small file once a minute. The file
//! names the boot of the machine. Nothing is written in a swarm without receivers.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use futures::FutureExt as _;
use skep_proto::skep::LeaderGap;
use tokio::time::{Instant, sleep};

use crate::{Notifier, before, receivers};

const FILE_NAME: &str = "last-seen";
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const TOUCH_INTERVAL: Duration = Duration::from_secs(60);
/// A shorter time without a leader is an election.
const GAP_MIN: Duration = Duration::from_secs(20);
/// After a gap, the nodes report their tasks and NTP corrects the date within this time. Until
/// then the gap is not shown, and the file keeps its beginning for the next process.
const SETTLE_DELAY: Duration = Duration::from_secs(45);

/// The file in which a manager records that it runs.
#[derive(Clone)]
pub struct LastSeenFile {
    path: PathBuf,
    boot: String,
}

impl LastSeenFile {
    /// Refers to the file in this state folder, for the current boot.
    pub fn new(state_dir: &Path) -> LastSeenFile {
        LastSeenFile::of_boot(state_dir, skep_host::current_boot())
    }

    pub(crate) fn of_boot(state_dir: &Path, boot: String) -> LastSeenFile {
        LastSeenFile { path: state_dir.join(FILE_NAME), boot }
    }

    /// Reads the gap that began when the previous process ended.
    fn read(&self) -> io::Result<LeaderGap> {
        let modified = fs::metadata(&self.path)?.modified()?;
        let seconds = modified.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let has_rebooted = fs::read_to_string(&self.path)? != self.boot;
        Ok(LeaderGap { began_at: seconds.cast_signed(), ended_at: 0, has_rebooted })
    }

    /// Sets the file's modification time to `now`, and writes the boot into it if that has changed.
    /// Only new content is synced: the file system writes the time within seconds by itself.
    fn touch(&self, now: i64) -> io::Result<()> {
        let is_current = fs::read_to_string(&self.path).is_ok_and(|boot| boot == self.boot);
        let mut file = File::options().write(true).create(true).truncate(false).open(&self.path)?;
        if !is_current {
            file.write_all(self.boot.as_bytes())?;
            file.set_len(self.boot.len() as u64)?;
        }
        file.set_modified(UNIX_EPOCH + Duration::from_secs(now.unsigned_abs()))?;
        if is_current { Ok(()) } else { file.sync_all() }
    }
}

impl Notifier {
    /// Returns the last period in which this manager did not run, or knew no leader.
    pub fn leader_gap(&self) -> Option<LeaderGap> {
        *self.leader_gap.lock()
    }

    /// Runs on every manager. Never returns; safe to drop.
    pub async fn watch_leader(self, file: LastSeenFile) {
        let previous = file.clone();
        // Without the file, nothing is known about the time before this process.
        let read = skep_host::spawn_blocking(move || previous.read().ok()).await;
        let mut gap = read.ok().flatten();
        // Since when, and until when, a leader was known without a gap.
        let mut led: Option<(Instant, Instant)> = None;
        let mut touch_at = Instant::now();
        let mut touching = None;
        loop {
            let (all, changed) = receivers::watch(&self.store);
            if !all.iter().any(receivers::gets_messages) {
                changed.await;
                led = None;
                continue;
            }
            drop(changed);
            let (now, seconds) = (Instant::now(), self.now());
            if self.group.members().iter().any(|member| member.leader) {
                if let Some((_, until)) = led.take_if(|(_, until)| now - *until >= GAP_MIN) {
                    let began_at = before(seconds, now - until);
                    gap.get_or_insert(LeaderGap { began_at, ..Default::default() });
                    *self.leader_gap.lock() = None;
                }
                let since = led.map_or(now, |(since, _)| since);
                led = Some((since, now));
                let is_settled = now - since >= SETTLE_DELAY && self.clock.doubted_for().is_none();
                if let Some(gap) = gap.take_if(|_| is_settled) {
                    let ended_at = before(seconds, now - since);
                    let began_at = gap.began_at.min(ended_at);
                    *self.leader_gap.lock() = Some(LeaderGap { began_at, ended_at, ..gap });
                }
                touching.take_if(has_finished);
                if gap.is_none() && now >= touch_at && touching.is_none() {
                    touch_at = now + TOUCH_INTERVAL;
                    touching = Some(touch(file.clone(), seconds));
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn has_finished(work: &mut (impl Future + Unpin)) -> bool {
    work.now_or_never().is_some()
}

/// Does not wait for the disk: one that hangs must not look like a time without a leader.
fn touch(file: LastSeenFile, now: i64) -> impl Future + Unpin {
    skep_host::spawn_blocking(move || {
        // A full or broken disk has findings of its own.
        if let Err(error) = file.touch(now) {
            tracing::debug!(%error, path = %file.path.display(), "cannot record the time");
        }
    })
}
