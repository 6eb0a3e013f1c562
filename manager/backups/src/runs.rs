//! The writes that create, start and end runs.

use std::collections::BTreeSet;

use skep_cron::Schedule;
use skep_proto::skep::{
    BackupRun, BackupRuns, BackupStatus, RunVolume,
    backup_run::{Kind, Phase},
};
use skep_resources::{
    Typed as _,
    backups::{lineage, open_runs, runs, status_key},
    delete, get_readable, numbers, save,
};
use skep_store::Tx;
use skep_volumes::{Result, VolumeError, refuse};

use crate::{
    maintenance::check_status,
    restore::former_node,
    schedule::{overdue_after, status_keys},
};

/// Ended runs that are kept beside those that a command may still be following.
const KEPT_MAX: usize = 50;
const FOLLOWED_SECONDS: i64 = 600;
/// Backups at a time, and restores at a time. They share the repository's bandwidth.
const STARTED_MAX: usize = 16;
/// After this time, new backups wait for a check or a cleanup that has not had its turn.
const MAINTENANCE_WAIT_SECONDS: i64 = 6 * 3600;
/// How long a run may take. That is enough for a terabyte at 50 Mbit/s.
const TIMEOUT_SECONDS: i64 = 48 * 3600;
const SWARM_TIMEOUT_SECONDS: i64 = 3600;

/// The note on a backup after damage. restic does not upload what the repository seems to have.
const MAY_BE_DAMAGED: &str = "it may share the damage that the last check has found; repair the \
    repository, and run 'skep backup check'";

/// A run without volumes.
pub fn of_kind(kind: Kind) -> BackupRun {
    let timeout_seconds = if kind == Kind::Swarm { SWARM_TIMEOUT_SECONDS } else { TIMEOUT_SECONDS };
    BackupRun { kind: kind.into(), timeout_seconds, ..Default::default() }
}

/// Whether both would use the same volume, or do the same work.
pub fn overlap(run: &BackupRun, other: &BackupRun) -> bool {
    if run.volumes.is_empty() {
        return run.kind == other.kind;
    }
    let is_shared = |node_id: &str| node_id == other.node_id || Some(node_id) == former_node(other);
    let shares_node = is_shared(&run.node_id) || former_node(run).is_some_and(is_shared);
    shares_node && run.volumes.iter().any(|volume| other.concerns(&volume.name))
}

/// The refusal of a request that this run is in the way of.
pub fn busy<T>(run: &BackupRun) -> Result<T> {
    refuse(format!("{} has not ended; wait, or run 'skep backup cancel'", run.title()))
}

/// The same for a run that overlaps with `other`. It names only the volumes of both, because the
/// caller may not see the others.
pub fn busy_with<T>(run: &BackupRun, other: &BackupRun) -> Result<T> {
    let mut shown = other.clone();
    shown.volumes.retain(|volume| run.concerns(&volume.name));
    busy(&shown)
}

/// Stores a new run. Its number is at least the time, so that the numbers in the repository also
/// grow after a manager was started from an old copy of its state.
pub fn create(tx: &mut Tx, run: &mut BackupRun) -> Result<()> {
    let last = numbers::<BackupRun>(tx, &[]).last().copied().unwrap_or(0);
    run.created_at = tx.now().seconds;
    run.number = last.saturating_add(1).max(run.created_at.try_into().unwrap_or(0));
    Ok(save(tx, run)?)
}

/// The numbers of the waiting runs that may start now.
pub fn startable(open: &[BackupRun], now: i64) -> Vec<u64> {
    let is_maintenance = |run: &BackupRun| matches!(run.kind(), Kind::Check | Kind::Cleanup);
    let (mut started, waiting): (Vec<_>, Vec<_>) = open.iter().partition(|run| run.started_at > 0);
    let others_wait = waiting.iter().any(|run| !is_maintenance(run));
    let mut chosen = Vec::new();
    let mut is_held = false;
    for run in waiting {
        // These lock the repository.
        let is_locked = is_held || started.iter().any(|other| is_maintenance(other));
        let of_kind = || started.iter().filter(|other| other.kind == run.kind);
        let may_start = match run.kind() {
            Kind::Restore => of_kind().count() < STARTED_MAX,
            Kind::Swarm => !is_locked && of_kind().count() == 0,
            Kind::Volumes => {
                !is_locked
                    && of_kind().count() < STARTED_MAX
                    && of_kind().all(|other| other.node_id != run.node_id)
            }
            Kind::Check | Kind::Cleanup => {
                let is_urgent = now.saturating_sub(run.created_at) >= MAINTENANCE_WAIT_SECONDS;
                is_held |= is_urgent;
                started.is_empty() && (is_urgent || !others_wait)
            }
        };
        if may_start {
            started.push(run);
            chosen.push(run.number);
        }
    }
    chosen
}

/// Starts the runs whose turn has come.
pub fn start(tx: &mut Tx) -> Result<()> {
    let open = open_runs(tx);
    let now = tx.now().seconds;
    let chosen = BTreeSet::from_iter(startable(&open, now));
    for run in open.into_iter().filter(|run| chosen.contains(&run.number)) {
        save(tx, &BackupRun { started_at: now.max(1), ..run })?;
    }
    Ok(())
}

/// Ends a run, and records its result in the statuses.
pub fn end(tx: &mut Tx, run: &mut BackupRun, result: &Result<()>) -> Result<()> {
    let now = tx.now().seconds;
    run.ended_at = now;
    run.set_phase(match result {
        Ok(()) => Phase::Done,
        Err(VolumeError::Cancelled) => Phase::Cancelled,
        Err(_) => Phase::Failed,
    });
    if let Err(error) = result {
        run.message = error.to_string();
    } else if matches!(run.kind(), Kind::Volumes | Kind::Swarm) {
        run.message = match check_status(tx) {
            Ok(status) if status.is_damaged => MAY_BE_DAMAGED.into(),
            Ok(_) => String::new(),
            Err(error) => format!("the result of the last check is unknown: {error}"),
        };
    }
    for key in status_keys(run) {
        let Some(mut status) = get_readable::<BackupStatus>(tx, &key) else { continue };
        record(&mut status, run, now);
        save(tx, &status)?;
    }
    if (run.kind(), run.phase()) == (Kind::Restore, Phase::Done) {
        run.volumes.iter().try_for_each(|volume| record_restore(tx, volume))?;
    }
    let ended = runs(tx).into_iter().rev().filter(BackupRun::has_ended).skip(KEPT_MAX);
    for old in ended.filter(|old| now - old.ended_at >= FOLLOWED_SECONDS).take(KEPT_MAX) {
        delete::<BackupRun>(tx, &old.key())?;
    }
    Ok(())
}

fn record(status: &mut BackupStatus, run: &BackupRun, now: i64) {
    match run.phase() {
        Phase::Done => {
            status.succeeded_at = now;
            status.failures = 0;
            status.error.clear();
            let schedule = Schedule::from_text(&status.schedule);
            status.overdue_at = schedule.map_or(0, |schedule| overdue_after(&schedule, now));
        }
        Phase::Failed => {
            status.failed_at = now;
            status.error.clone_from(&run.message);
            status.is_error_for_deployers = run.is_message_for_deployers;
            status.failures = status.failures.saturating_add(1);
        }
        // A cancelled retry is not repeated at once.
        _ if status.failures > 0 => status.failed_at = now,
        _ => {}
    }
}

/// Clears the failures of a restored volume. Its backup becomes the last one if it is newer than
/// the status, as after a rebuild.
fn record_restore(tx: &mut Tx, volume: &RunVolume) -> Result<()> {
    let key = status_key(Kind::Volumes, &volume.name, volume.slot);
    let Some(mut status) = get_readable::<BackupStatus>(tx, &key) else { return Ok(()) };
    status.failures = 0;
    status.error.clear();
    if let Some(backup) = volume.backup.clone().filter(|backup| backup.volume == volume.name)
        && lineage(tx)?.contains(&backup.swarm)
        && backup.created_at > status.succeeded_at
    {
        status.succeeded_at = backup.created_at;
        status.last = Some(backup);
    }
    Ok(save(tx, &status)?)
}

/// Asks the leader to end the runs of a volume, or all runs, and returns them. A restore that
/// replaces the data continues, unless its import is cancelled.
pub fn cancel(tx: &mut Tx, volume: &str) -> Result<BackupRuns> {
    let mut runs = open_runs(tx);
    runs.retain(|run| run.phase() != Phase::Replacing);
    runs.retain(|run| volume.is_empty() || run.concerns(volume));
    for run in &mut runs {
        run.is_cancelled = true;
        save(tx, run)?;
    }
    Ok(BackupRuns { runs, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A run is its kind's first letter and its node. With `!`, it has started.
    fn started(queue: &str, now: i64) -> Vec<u64> {
        let runs = queue.split(' ').zip(1..).map(|(text, number)| {
            let kinds = [Kind::Volumes, Kind::Swarm, Kind::Restore, Kind::Check];
            let kind = kinds.into_iter().find(|kind| kind.word()[..1] == text[..1]).unwrap();
            let node_id = text[1..].replace('!', "");
            let started_at = text.ends_with('!').into();
            BackupRun { number, node_id, started_at, ..of_kind(kind) }
        });
        startable(&Vec::from_iter(runs), now)
    }

    #[test]
    fn a_node_makes_one_backup_at_a_time_and_a_check_runs_alone() {
        assert_eq!(started("v1 v1 v2 s", 0), [1, 3, 4]);
        assert_eq!(started("c c", 0), [1]);
        assert_eq!(started("c! v1 s r1", 0), [4]);
        assert_eq!(started("v1! c s", 0), [3]);
        assert_eq!(started("r1! c", 0), [0; 0]);
    }

    #[test]
    fn a_check_that_has_waited_for_hours_holds_new_backups() {
        assert_eq!(started("v1! c s r2", MAINTENANCE_WAIT_SECONDS), [4]);
        assert_eq!(started("c v1", MAINTENANCE_WAIT_SECONDS), [1]);
    }
}
