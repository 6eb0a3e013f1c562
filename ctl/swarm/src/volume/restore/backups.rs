//! Lets the leader fill volumes from the repository.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    output::{Column, bytes, column},
    question::confirm,
    session::Session,
};
use skep_ctl_operations::repository::{
    failed,
    rows::{age, name_with_slot},
    runs, slow_request,
};
use skep_diagnosis::finding::{counted, shortened};
use skep_proto::skep::{BackupRun, BackupRuns, RestoreBackupsRequest, RunVolume};

use super::Restore;
use crate::volume::{kept, warn};

const COLUMNS: &[Column] = &[
    column("Name", "NAME"),
    column("Backup", "BACKUP"),
    column("Created", "CREATED"),
    column("Size", "SIZE"),
    column("From", "FROM"),
    column("To", "TO"),
];

/// Restores the volumes that are named.
pub async fn restore(session: &mut Session, options: &Restore) -> Result<(), Failure> {
    let mut shown = Vec::new();
    if !options.dry_run && !options.yes {
        let plan = send(&session.connection, options, true).await?;
        if plan.has_doubt {
            plan.warnings.iter().for_each(|text| warn(text));
            plan.runs.iter().try_for_each(|run| runs::print_restore(&mut session.output, run))?;
            confirm("Restore this anyway?", "nothing was restored")?;
            shown = plan.warnings;
        }
    }
    let started = send(&session.connection, options, options.dry_run).await?;
    started.warnings.iter().filter(|text| !shown.contains(text)).for_each(|text| warn(text));
    if options.dry_run {
        return started
            .runs
            .iter()
            .try_for_each(|run| runs::print_restore(&mut session.output, run));
    }
    finish(session, options, started.runs).await
}

/// Shows the volumes that lack their data or their node, asks, and restores them.
pub async fn restore_all(session: &mut Session, options: &Restore) -> Result<(), Failure> {
    // Each call reads the repository, so the restore starts with the first if nothing is asked.
    let plan = send(&session.connection, options, options.dry_run || !options.yes).await?;
    let rows = Vec::from_iter(plan.runs.iter().flat_map(plan_rows));
    if !rows.is_empty() {
        session.output.table(COLUMNS, &rows)?;
    }
    plan.warnings.iter().for_each(|text| warn(text));
    if rows.is_empty() {
        if !plan.skipped_volumes.is_empty() {
            return Err(still_without_data(&plan.skipped_volumes));
        }
        eprintln!("No volume needs a restore.");
        return Ok(());
    }
    if options.dry_run {
        return Ok(());
    }

    let started = if options.yes {
        plan
    } else {
        confirm(&format!("Restore {}?", counted(rows.len(), "volume")), "nothing was restored")?;
        start_unchanged(&session.connection, options, &plan).await?
    };
    finish(session, options, started.runs).await?;
    if started.skipped_volumes.is_empty() {
        return Ok(());
    }
    Err(still_without_data(&started.skipped_volumes))
}

fn still_without_data(names: &[String]) -> Failure {
    let names = one_line(&shortened(names));
    Failure::Invalid(format!("still without data: {names}; see the warnings"))
}

/// Starts the restores of a plan that the user has confirmed.
async fn start_unchanged(
    connection: &Connection,
    options: &Restore,
    plan: &BackupRuns,
) -> Result<BackupRuns, Failure> {
    // A node may have gone down while the question was open.
    if chosen(&send(connection, options, true).await?) != chosen(plan) {
        return Err(Failure::Invalid(
            "the list has changed meanwhile, so nothing was restored; run the command again".into(),
        ));
    }
    let started = send(connection, options, false).await?;
    let new_warnings = started.warnings.iter().filter(|text| !plan.warnings.contains(text));
    new_warnings.for_each(|text| warn(text));
    Ok(started)
}

async fn send(
    connection: &Connection,
    options: &Restore,
    dry_run: bool,
) -> Result<BackupRuns, Failure> {
    let request = RestoreBackupsRequest {
        volumes: options.volumes.clone(),
        node_id: options.node_id(connection).await?,
        backup_id: options.id.clone().unwrap_or_default(),
        slot: options.slot.unwrap_or_default(),
        new_name: options.new_name.clone().unwrap_or_default(),
        stop: options.stop || options.all,
        dry_run,
        may_mix: options.mix,
        together: options.together,
        may_be_incomplete: options.incomplete,
        load: options.load.clone().unwrap_or_default(),
    };
    let what = if options.all { "the volumes".to_owned() } else { options.volumes.join(", ") };
    let reply = connection.repository().restore_backups(slow_request(connection, request)).await;
    Ok(reply.map_err(failed(format!("restore {what}")))?.into_inner())
}

async fn finish(
    session: &mut Session,
    options: &Restore,
    started: Vec<BackupRun>,
) -> Result<(), Failure> {
    let ended = runs::until_ended(&session.connection, started, &options.wait).await?;
    let result = runs::report(&mut session.output, &ended);
    // A restore can also fail after it has replaced data.
    for run in ended.iter().filter(|run| run.has_ended() && !options.wait.is_quiet()) {
        kept::print_hints(&session.connection, &run.names(), run.transfer_id).await;
    }
    result
}

fn chosen(plan: &BackupRuns) -> BTreeSet<(String, u64)> {
    let volumes = plan.runs.iter().flat_map(|run| &run.volumes);
    volumes.map(|volume| (volume.name.clone(), volume.slot)).collect()
}

fn plan_rows(run: &BackupRun) -> Vec<Value> {
    let row = |volume: &RunVolume| {
        let backup = volume.backup.clone().unwrap_or_default();
        let from = if run.from_hostname.is_empty() { &run.hostname } else { &run.from_hostname };
        json!({
            "Name": name_with_slot(&volume.name, volume.slot),
            "Backup": backup.short_id(),
            "Created": age(backup.created_at),
            "Size": bytes(backup.size_bytes),
            "From": from,
            "To": run.hostname,
        })
    };
    run.volumes.iter().map(row).collect()
}
