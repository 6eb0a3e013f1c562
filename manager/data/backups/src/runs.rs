//! The writes that create, start and end runs.

use skep_cron::Schedule;
use skep_proto::skep::{
    Backup, BackupFailure, BackupRun, BackupRuns, BackupStatus, RunVolume,
    backup_run::{Kind, Phase},
};
use skep_records::{
    Typed as _,
    backups::{lineage, open_runs, status_key},
    delete, get_readable,
    runs::{KEPT_MAX, beyond_history, next_number},
    save,
};
use skep_store::{Tables, Tx};
use skep_volumes::{Result, VolumeError, refuse};

use crate::{
    drill,
    dump::explain_missing,
    kills, left_out,
    maintenance::{check_status, record_damage},
    restore::former_node,
    schedule::{overdue_after, status_keys},
};

/// The minimum time to keep the record of an ended run, because a command may still be following
/// the run.
const FOLLOWED_SECONDS: i64 = 600;
/// The timeout of a run. It is enough for a terabyte at 50 Mbit/s.
const TIMEOUT_SECONDS: i64 = 48 * 3600;
const SWARM_TIMEOUT_SECONDS: i64 = 3600;

/// The note on a backup after damage. restic does not upload what the repository seems to have.
const MAY_BE_DAMAGED: &str = "it may share the damage that was found; repair the \
    repository, and run 'skep backup check'";

/// Creates a run of this kind without volumes.
pub fn of_kind(kind: Kind) -> BackupRun {
    let timeout_seconds = if kind == Kind::Swarm { SWARM_TIMEOUT_SECONDS } else { TIMEOUT_SECONDS };
    BackupRun { kind: kind.into(), timeout_seconds, ..Default::default() }
}

/// Returns whether two runs conflict, because they use the same volume on the same node (current or
/// former). If `run` has no volumes, they conflict if their kind, service and drill slot are equal.
pub fn overlap(run: &BackupRun, other: &BackupRun) -> bool {
    if run.volumes.is_empty() {
        return run.kind == other.kind
            && (&run.service_name, run.drill_slot()) == (&other.service_name, other.drill_slot());
    }
    let is_shared = |node_id: &str| node_id == other.node_id || Some(node_id) == former_node(other);
    let shares_node = is_shared(&run.node_id) || former_node(run).is_some_and(is_shared);
    shares_node && run.volumes.iter().any(|volume| other.concerns(&volume.name))
}

/// Returns the error for a request that conflicts with this unfinished run.
pub fn busy<T>(run: &BackupRun) -> Result<T> {
    refuse(format!("{} has not ended; wait, or run 'skep backup cancel'", run.title()))
}

/// Returns the error for a `run` that overlaps with the unfinished run `other`. The message names
/// only the volumes that they share, because the caller may not be allowed to see the others.
pub fn busy_with<T>(run: &BackupRun, other: &BackupRun) -> Result<T> {
    let mut shown = other.clone();
    shown.volumes.retain(|volume| run.concerns(&volume.name));
    busy(&shown)
}

/// Stores a new run. Its number is at least the time, so that the numbers in the repository also
/// grow after a manager was started from an old copy of its state.
pub fn create(tx: &mut Tx, run: &mut BackupRun) -> Result<()> {
    run.created_at = tx.now().seconds;
    run.number = next_number::<BackupRun>(tx).max(run.created_at.try_into().unwrap_or(0));
    Ok(save(tx, run)?)
}

/// Returns the open backups of the data that a restore replaces.
pub fn backups_in_the_way(tables: &Tables, restore: &BackupRun) -> Vec<BackupRun> {
    let mut backups = open_runs(tables);
    backups.retain(|other| other.kind() == Kind::Volumes && overlap(restore, other));
    backups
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
        run.message = left_out::after_failure(run, error.to_string());
        if let VolumeError::Backup(failure, _) = error {
            run.set_failure(*failure);
        }
    } else if matches!(run.kind(), Kind::Volumes | Kind::Swarm) {
        run.message = match check_status(tx) {
            Ok(status) if status.is_damaged => MAY_BE_DAMAGED.into(),
            Ok(_) => {
                let gaps = explain_missing(run).into_iter().chain(left_out::explanation(run));
                Vec::from_iter(gaps).join(". Also, ")
            }
            Err(error) => format!("the result of the last check is unknown: {error}"),
        };
    }

    if run.kind() == Kind::Drill {
        drill::record(tx, run)?;
    }
    for key in status_keys(run) {
        let Some(mut status) = get_readable::<BackupStatus>(tx, &key) else { continue };
        record(&mut status, run, now);
        if run.failure() == BackupFailure::Killed {
            status.killed_digests = kills::digests(tx, &run.killed_service_names);
        }
        save(tx, &status)?;
    }
    if run.failure() == BackupFailure::Damage && run.kind() != Kind::Check {
        record_damage(tx, &format!("{} has failed: {}", run.title(), run.message))?;
    }
    if (run.kind(), run.phase()) == (Kind::Restore, Phase::Done) {
        run.volumes.iter().try_for_each(|volume| record_restore(tx, volume))?;
    }

    // Trim the history, but keep runs that a command may still be following.
    let ended = beyond_history::<BackupRun>(tx);
    for old in ended.filter(|old| now - old.ended_at >= FOLLOWED_SECONDS).take(KEPT_MAX) {
        delete::<BackupRun>(tx, &old.key())?;
    }
    Ok(())
}

fn record(status: &mut BackupStatus, run: &BackupRun, now: i64) {
    let is_left_out =
        run.left_out.iter().any(|part| (&part.name, part.slot) == (&status.volume, status.slot));
    let is_dump = run.volumes.first().is_some_and(|dump| dump.name == status.volume);
    // A drill that could not be run says nothing new about the backup.
    let is_unusable = |failure| failure == BackupFailure::Unusable;
    // The message of a kill says why no backup is scheduled.
    let hides_worse = (is_unusable(status.failure()) || !status.killed_digests.is_empty())
        && run.failure != status.failure;
    // Whoever has started it has seen the refusal.
    let is_only_refused =
        run.kind() == Kind::Drill && status.schedule.is_empty() && !is_unusable(run.failure());
    match run.phase() {
        // Another run has met damage in a part that this check has not read.
        Phase::Done if status.is_damaged => {}
        Phase::Done if is_left_out => {
            fail(status, &left_out::explanation(run).unwrap_or_default(), now);
            status.set_failure(BackupFailure::LeftOut);
            status.is_error_for_deployers = run.is_message_for_deployers;
            status.killed_digests.clear();
        }
        Phase::Done if is_dump && let Some(why) = explain_missing(run) => {
            fail(status, &why, now);
            status.set_failure(BackupFailure::Incomplete);
        }
        Phase::Done => {
            status.succeeded_at = now;
            status.is_on_same_disk = run.is_on_same_disk;
            clear_failure(status);
            let since = data_time(status).unwrap_or(now);
            let schedule = Schedule::from_text(&status.schedule);
            status.overdue_at = schedule.map_or(0, |schedule| overdue_after(&schedule, since));
        }
        Phase::Failed if !hides_worse && !is_only_refused => {
            fail(status, &run.message, now);
            status.failure = run.failure;
            status.is_error_for_deployers = run.is_message_for_deployers;
        }
        // A cancelled retry is not repeated at once.
        _ if status.failures > 0 => status.failed_at = now,
        _ => {}
    }
}

/// Returns when the data of the last backup was read. Returns `None` if there is no backup, or if
/// the status is for another kind of run.
pub fn data_time(status: &BackupStatus) -> Option<i64> {
    Some(status.last.as_ref().filter(|_| status.kind() != Kind::Drill)?.created_at)
}

/// Records a failure. The schedule then repeats the run.
pub fn fail(status: &mut BackupStatus, error: &str, now: i64) {
    error.clone_into(&mut status.error);
    status.failed_at = now;
    status.failures = status.failures.saturating_add(1);
    status.is_error_for_deployers = false;
}

pub fn clear_failure(status: &mut BackupStatus) {
    status.failures = 0;
    status.error.clear();
    status.killed_digests.clear();
    status.set_failure(BackupFailure::Other);
}

/// Makes the restored backup the last one if it is newer than the status, as after a rebuild. A
/// failure stays, because only a backup shows that its cause has ended.
fn record_restore(tx: &mut Tx, volume: &RunVolume) -> Result<()> {
    let key = status_key(Kind::Volumes, &volume.name, volume.slot);
    let Some(mut status) = get_readable::<BackupStatus>(tx, &key) else { return Ok(()) };
    if let Some(backup) = volume.backup.clone().filter(|backup| backup.volume == volume.name)
        && !backup.is_foreign
        && lineage(tx)?.contains(&backup.swarm)
        && backup.created_at > status.succeeded_at
    {
        if backup.is_incomplete {
            let why = format!(
                "backup {} is a dump that lacks a database; set skep.volume-backup=pause on {}",
                backup.short_id(),
                backup.service_name
            );
            fail(&mut status, &why, tx.now().seconds);
            status.set_failure(BackupFailure::Incomplete);
        }
        replace_last(&mut status, Some(backup));
        save(tx, &status)?;
    }
    Ok(())
}

/// Sets the last backup to one that the repository has, apart from the end of a run.
pub fn replace_last(status: &mut BackupStatus, last: Option<Backup>) {
    status.succeeded_at = last.as_ref().map_or(0, |last| last.created_at);
    status.last = last;
    if let Some((schedule, time)) =
        Schedule::from_text(&status.schedule).ok().zip(data_time(status))
    {
        status.overdue_at = overdue_after(&schedule, time);
    }
}

/// Asks the leader to end the runs of a volume, the drills of a service, or all runs, and returns
/// them. A restore that replaces the data continues, unless its import is cancelled.
pub fn cancel(tx: &mut Tx, volume: &str) -> Result<BackupRuns> {
    let mut runs = open_runs(tx);
    runs.retain(|run| run.phase() != Phase::Replacing);
    runs.retain(|run| {
        volume.is_empty()
            || run.concerns(volume)
            || run.kind() == Kind::Drill && run.service_name == volume
    });
    for run in &mut runs {
        run.is_cancelled = true;
        save(tx, run)?;
    }
    Ok(BackupRuns { runs, ..Default::default() })
}
