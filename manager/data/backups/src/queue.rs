//! Starts the runs whose turn has come.
//!
//! A run waits while other work blocks its claims, and while too many of its kind run: a node makes
//! one backup at a time, but a slow run holds up only its own stack.

use std::time::Duration;

use skep_proto::skep::{BackupRun, backup_run::Kind};
use skep_records::{
    backups::open_runs,
    claims::{Work, open_work},
    save, select,
};
use skep_store::{Selector, Tables};
use skep_volumes::Result;
use skep_work::{Activity, Attempts, Failure};
use tokio::time::sleep;

use crate::Backups;

/// The interval at which waiting runs are looked at without a change.
const INTERVAL: Duration = Duration::from_secs(2);
/// The maximum number of runs that one transaction changes.
const CHANGES_MAX: usize = 100;
/// The maximum number of concurrent runs of one kind. They share the repository's bandwidth.
const STARTED_MAX: usize = 16;
/// How long a started run counts against the runs of other stacks.
const SLOW_SECONDS: u64 = 5 * 60;
const HOUR: u64 = 3600;
/// A cleanup that has waited this long holds new backups for a part of each hour.
const CLEANUP_WAIT_SECONDS: u64 = 6 * HOUR;
const CLEANUP_HOLD_SECONDS: u64 = 10 * 60;

/// Never returns; safe to drop.
pub async fn run(backups: &Backups) {
    let store = &backups.volumes.store;
    let mut attempts = Attempts::new(Activity::BackupRuns, "the queue".to_owned());
    let changed = |tables: &Tables, now| decide(open_runs(tables), open_work(tables, now), now);
    loop {
        let (view, mut changes) = store.watch(Selector::any([select::<BackupRun>(&[""; 0])]));
        let has_waiting = open_runs(&view).iter().any(|run| run.started_at == 0);
        let has_news = has_waiting && !changed(&view, backups.now()).is_empty();
        drop(view);

        let write = store.update(|tx| -> Result<()> {
            changed(tx, tx.now().seconds).iter().try_for_each(|run| Ok(save(tx, run)?))
        });
        if has_news && let Err(error) = write.await {
            attempts.failed(Failure::new("cannot start a backup; retrying", error));
        } else {
            attempts.succeeded();
        }

        tokio::select! {
            _ = changes.next() => {}
            () = sleep(INTERVAL), if has_waiting => {}
        }
    }
}

/// Returns the waiting runs that start now, or that wait for another reason than before.
fn decide(open: Vec<BackupRun>, mut work: Vec<Work>, now: i64) -> Vec<BackupRun> {
    let (mut started, mut waiting): (Vec<_>, Vec<_>) =
        open.into_iter().partition(|run| run.started_at > 0);
    waiting.sort_by_key(|run| run.kind() == Kind::Cleanup);
    let is_held = waiting.iter().any(|run| {
        let waited = now.abs_diff(run.created_at);
        run.kind() == Kind::Cleanup
            && waited >= CLEANUP_WAIT_SECONDS
            && waited % HOUR < CLEANUP_HOLD_SECONDS
    });

    let mut changed = Vec::new();
    for mut run in waiting.into_iter().filter(|run| !run.is_cancelled) {
        let rivals = || started.iter().filter(|other| holds_up(other, &run, now));
        let has_room = match run.kind() {
            Kind::Cleanup => true,
            Kind::Restore => rivals().count() < STARTED_MAX,
            _ if is_held => false,
            Kind::Swarm | Kind::Check => started.iter().all(|other| other.kind != run.kind),
            Kind::Volumes | Kind::Drill => {
                rivals().count() < STARTED_MAX && rivals().all(|other| other.node_id != run.node_id)
            }
        };
        // A run that has missed its start window is started so that it fails at once.
        let is_late = run.start_before > 0 && now > run.start_before;
        if changed.len() >= CHANGES_MAX || !has_room && !is_late {
            continue;
        }

        match Work::of_backup(&run).blocker_among(&work).filter(|_| !is_late) {
            Some(other) if other.description == run.message => continue,
            Some(other) => run.message.clone_from(&other.description),
            None => {
                (run.started_at, run.message) = (now.max(1), String::new());
                work.push(Work::of_backup(&run));
                started.push(run.clone());
            }
        }
        changed.push(run);
    }
    changed
}

fn holds_up(started: &BackupRun, waiting: &BackupRun, now: i64) -> bool {
    let is_slow = started.started_at > 0 && now.abs_diff(started.started_at) >= SLOW_SECONDS;
    let has_same_owner = started.stack == waiting.stack
        && (!started.stack.is_empty() || started.service_name == waiting.service_name);
    started.kind == waiting.kind && (has_same_owner || !is_slow)
}

#[cfg(test)]
mod tests {
    use skep_proto::skep::backup_run::Phase;

    use super::*;

    /// A run is a letter for its kind (`p` is a cleanup), its node and its stack. With `!` it
    /// uploads since the time 1, and with `~` it copies.
    fn started(queue: &str, now: u64) -> Vec<u64> {
        let runs = queue.split(' ').zip(1..).map(|(text, number)| {
            let kind = match &text[..1] {
                "v" => Kind::Volumes,
                "s" => Kind::Swarm,
                "r" => Kind::Restore,
                "c" => Kind::Check,
                _ => Kind::Cleanup,
            };
            let phase = if text.ends_with('~') { Phase::Copying } else { Phase::Uploading };
            let has_started = text.ends_with(['!', '~']);
            BackupRun {
                number,
                kind: kind.into(),
                phase: if has_started { phase.into() } else { 0 },
                started_at: has_started.into(),
                node_id: text.get(1..2).unwrap_or_default().into(),
                stack: text.get(2..3).unwrap_or_default().into(),
                ..Default::default()
            }
        });
        let runs = Vec::from_iter(runs);
        let work = runs.iter().map(Work::of_backup).collect();
        let changed = decide(runs, work, now.cast_signed()).into_iter();
        changed.filter(|run| run.started_at > 0).map(|run| run.number).collect()
    }

    #[test]
    fn a_node_makes_one_backup_at_a_time() {
        assert_eq!(started("v1a v1b v2a s", 1), [1, 3, 4]);
    }

    #[test]
    fn a_slow_backup_holds_up_only_its_own_stack() {
        assert_eq!(started("v1a~ v1a v1b s c", 1), [4, 5]);
        assert_eq!(started("v1a~ v1a v1b s c", 1 + SLOW_SECONDS), [3, 4, 5]);
    }

    #[test]
    fn a_check_holds_up_only_the_cleanup() {
        assert_eq!(started("c! c p v1a s", 1), [4, 5]);
    }

    #[test]
    fn a_cleanup_runs_only_beside_copies_and_restores_that_start_later() {
        assert_eq!(started("p! c v1a s r1a", 1), [5]);
        assert_eq!(started("r1a! p", 1), [0; 0]);
        assert_eq!(started("p v1a", 1), [2]);
        assert_eq!(started("v1a~ v1a p", 1), [3]);
    }

    #[test]
    fn a_cleanup_that_has_waited_for_hours_holds_new_backups_only_for_minutes() {
        assert_eq!(started("v1a! p s r2a", CLEANUP_WAIT_SECONDS), [4]);
        assert_eq!(started("p v1a", CLEANUP_WAIT_SECONDS), [1]);
        assert_eq!(started("v1a! p s", CLEANUP_WAIT_SECONDS + CLEANUP_HOLD_SECONDS), [3]);
    }
}
