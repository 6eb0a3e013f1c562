//! Waits for backups, restores, drills, checks and cleanups, with their progress on standard error.

use std::time::Duration;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    output::{Output, bytes},
    session::Session,
    stored::all_done,
};
use skep_proto::skep::{
    Backup, BackupRun, ListBackupRunsRequest, RunVolume, backup,
    backup_run::{Kind, Mode, Phase},
};

use super::{
    failed,
    rows::{SWARM_STATE, age, name_with_slot, warning},
};
use crate::wait::WaitOptions;

/// Lists the runs that the leader remembers, oldest first.
pub async fn list(connection: &Connection) -> Result<Vec<BackupRun>, Failure> {
    let request = connection.request(ListBackupRunsRequest {});
    let reply = connection.repository().list_backup_runs(request).await;
    Ok(reply.map_err(failed("list the running backups"))?.into_inner().runs)
}

/// Waits for runs that were just started, unless the options say not to, and prints their results.
pub async fn finish(
    session: &mut Session,
    runs: Vec<BackupRun>,
    wait: &WaitOptions,
) -> Result<(), Failure> {
    let runs = until_ended(&session.connection, runs, wait).await?;
    report(&mut session.output, &runs)
}

/// Returns the runs when all have ended, or at once with `--detach`.
pub async fn until_ended(
    connection: &Connection,
    runs: Vec<BackupRun>,
    wait: &WaitOptions,
) -> Result<Vec<BackupRun>, Failure> {
    if wait.is_detached() || runs.is_empty() {
        return Ok(runs);
    }

    let what = match runs.as_slice() {
        [only] => one_line(&only.title()),
        _ => "the work with the repository".to_owned(),
    };
    let advice = "see 'skep backup status', or run 'skep backup cancel'";
    let line = |run: &BackupRun| format!("{}: {}", subject(run), progress(run));
    wait.until_ended(runs, (&what, advice), async || list(connection).await, line).await
}

/// Names the subject of a run, such as its volumes.
fn subject(run: &BackupRun) -> String {
    match run.kind() {
        Kind::Volumes | Kind::Restore => run.names().join(", "),
        Kind::Swarm => SWARM_STATE.to_owned(),
        Kind::Drill => format!("drill of {}", name_with_slot(&run.service_name, run.drill_slot())),
        Kind::Check | Kind::Cleanup => run.kind().word().to_owned(),
    }
}

/// Describes the progress of a run, such as `uploading, 1.1 GiB of 2.0 GiB`.
pub fn progress(run: &BackupRun) -> String {
    let phase = run.phase().word();
    let is_transfer = matches!(run.phase(), Phase::Copying | Phase::Uploading | Phase::Downloading)
        || run.kind() == Kind::Drill;
    let mut backups = run.volumes.iter().flat_map(|volume| &volume.backup);
    let has_dump =
        run.phase() == Phase::Downloading && backups.any(|it| it.kind() == backup::Kind::Dump);

    match (run.done_bytes, run.total_bytes) {
        _ if !run.message.is_empty() => format!("{phase}: {}", run.message),
        _ if has_dump => "downloading, loading and checking the dump".to_owned(),
        (done, _) if done == 0 || !is_transfer => phase.to_owned(),
        (done, 0) => format!("{phase}, {}", bytes(done)),
        (done, total) => format!("{phase}, {} of {}", bytes(done), bytes(total.max(done))),
    }
}

/// Prints the result of each run. Fails with the cause of each one that has not succeeded.
pub fn report(output: &mut Output, runs: &[BackupRun]) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for run in runs {
        let failure = |how: &str| Failure::Invalid(one_line(&format!("{} {how}", run.title())));
        match run.phase() {
            Phase::Done => {
                print_result(output, run)?;
                if matches!(run.kind(), Kind::Volumes | Kind::Swarm) && !run.message.is_empty() {
                    failures.push(failure(&format!("is saved, but {}", run.message)));
                }
            }
            Phase::Failed => failures.push(failure(&format!("has failed: {}", run.message))),
            Phase::Cancelled => failures.push(failure("was cancelled")),
            _ => output.line(one_line(&format!("Started {}", run.title())))?,
        }
    }
    all_done(failures)
}

fn print_result(output: &mut Output, run: &BackupRun) -> Result<(), Failure> {
    let saved = |name: &str, backup: &Backup| {
        format!("{name} ({}) backed up as {}", bytes(backup.size_bytes), backup.short_id())
    };
    match run.kind() {
        Kind::Volumes => {
            for RunVolume { name, slot, backup } in &run.volumes {
                let backup = backup.clone().unwrap_or_default();
                let name = name_with_slot(name, *slot);
                output.line(one_line(&format!("{}{}", saved(&name, &backup), downtime(run))))?;
                warn_of_backup(&name, &backup);
            }
            Ok(())
        }
        Kind::Restore => print_restore(output, run),
        Kind::Drill => print_drill(output, run),
        Kind::Swarm => {
            output.line(saved(SWARM_STATE, &run.swarm_backup.clone().unwrap_or_default()))
        }
        Kind::Check | Kind::Cleanup => {
            let result = if run.message.is_empty() { "done" } else { run.message.as_str() };
            output.line(one_line(&format!("{}: {result}", subject(run))))
        }
    }
}

fn print_drill(output: &mut Output, run: &BackupRun) -> Result<(), Failure> {
    let drill = run.drill.clone().unwrap_or_default();
    let (Some(result), Some(backup)) = (drill.result, drill.backups.first()) else {
        return Err(Failure::Incomplete { doing: "show the drill".into(), missing: "result" });
    };
    let verb = if result.is_files_only { "was not started on" } else { "works on" };
    let size = drill.backups.iter().fold(0_u64, |sum, part| sum.saturating_add(part.size_bytes));
    output.line(one_line(&format!(
        "{} {verb} backup {} ({}, {}), restored in {:.1}s; {}",
        name_with_slot(&run.service_name, drill.slot),
        backup.short_id(),
        bytes(size),
        age(backup.created_at),
        Duration::from_millis(result.restore_millis).as_secs_f64(),
        result.proof
    )))
}

/// Prints what a restore has done, or what one of a dry run would do.
pub fn print_restore(output: &mut Output, run: &BackupRun) -> Result<(), Failure> {
    let verb = if run.has_ended() { "restored" } else { "would be restored" };
    for RunVolume { name, slot, backup } in &run.volumes {
        let backup = backup.clone().unwrap_or_default();
        let name = name_with_slot(name, *slot);
        output.line(one_line(&format!(
            "{name} ({}) {verb} on {} from {} ({}){}",
            bytes(backup.size_bytes),
            run.hostname,
            backup.short_id(),
            age(backup.created_at),
            downtime(run)
        )))?;
    }
    for warning in &run.warnings {
        eprintln!("Warning: {}", one_line(warning));
    }
    Ok(())
}

/// Warns of a backup that is much smaller than the last good one, or foreign.
pub fn warn_of_backup(name: &str, backup: &Backup) {
    if let Some(warning) = warning(backup) {
        eprintln!("Warning: backup {} of {} is {warning}", backup.short_id(), one_line(name));
    }
}

/// Formats a message suffix about the downtime that a run has caused, or would cause.
fn downtime(run: &BackupRun) -> String {
    let services = run.stopped_service_names.join(", ");
    match run.downtime_millis {
        millis @ 1.. if run.kind() == Kind::Volumes && run.mode() == Mode::Pause => {
            format!(", with a pause of {:.2}s", Duration::from_millis(millis).as_secs_f64())
        }
        _ if services.is_empty() => String::new(),
        0 if run.has_ended() => String::new(),
        0 => format!(", with a restart of {services}"),
        millis => {
            let seconds = Duration::from_millis(millis).as_secs_f64();
            format!(", with {services} stopped for {seconds:.1}s")
        }
    }
}

/// Waits for runs that were asked to end. Fails if one was done first.
pub async fn finish_cancelled(
    session: &mut Session,
    runs: Vec<BackupRun>,
    timeout: Option<Duration>,
) -> Result<(), Failure> {
    let wait = WaitOptions::attached(timeout, true);
    let mut failures = Vec::new();
    for run in until_ended(&session.connection, runs, &wait).await? {
        let title = one_line(&run.title());
        if run.phase() == Phase::Done {
            failures
                .push(Failure::Invalid(format!("{title} was done before it could be cancelled")));
        } else {
            session.output.line(format!("{title}: {}", run.phase().word()))?;
        }
    }
    all_done(failures)
}
