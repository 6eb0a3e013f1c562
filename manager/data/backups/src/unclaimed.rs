//! Names the backups that a restore of all volumes does not bring back, because the swarm does not
//! know their data. Pure.

use skep_diagnosis::finding::command;
use skep_objects::{backups::data_names, task::containers::service};
use skep_placement::pins;
use skep_proto::skep::{
    Backup, BackupRuns, BackupStatus, backup,
    backup_run::{Kind, Phase},
};
use skep_records::{
    backups::{runs, status_key, writers},
    get_readable,
};
use skep_restic::history;
use skep_store::Tables;
use skep_volumes::Result;

use crate::choice::Choice;

/// Adds warnings to the plan. Data that is newer than the restored state also counts as skipped.
/// The project of any other was removed on purpose.
pub fn report(tables: &Tables, choice: &Choice, plan: &mut BackupRuns) -> Result<()> {
    // Data that was restored before its project was deployed has no status yet.
    let mut restores = runs(tables);
    restores.retain(|run| (run.kind(), run.phase()) == (Kind::Restore, Phase::Done));
    restores.extend(plan.runs.iter().cloned());

    let mut of_removed = Vec::new();
    for backup in choice.catalog.newest_of_data(&choice.swarms) {
        let name = &backup.volume;
        if plan.skipped_volumes.contains(name) || restores.iter().any(|run| run.concerns(name)) {
            continue;
        }
        let is_saved_now = choice.source(name, backup.slot).is_some();
        let is_known = if is_saved_now {
            let key = status_key(Kind::Volumes, name, backup.slot);
            get_readable::<BackupStatus>(tables, &key).is_some_and(|status| status.last.is_some())
        } else {
            pins::is_pinned(tables, name)
        };
        if is_known {
            continue;
        }

        if is_newer_than_state(tables, choice, backup)? {
            plan.warnings.push(advice(backup, is_saved_now));
            plan.skipped_volumes.push(name.clone());
        } else if !is_saved_now && service(tables, &backup.service_name).is_none() {
            of_removed.push(name.as_str());
        }
    }

    if !of_removed.is_empty() {
        of_removed.sort_unstable();
        of_removed.dedup();
        plan.warnings.push(format!(
            "no service claims the backups of {}; 'skep volume restore NAME' restores one",
            of_removed.join(", ")
        ));
    }
    Ok(())
}

/// Whether the swarm was restored from a state that was saved before this backup began.
fn is_newer_than_state(tables: &Tables, choice: &Choice, backup: &Backup) -> Result<bool> {
    let has_former_name = choice.swarms.first() != Some(&backup.swarm);
    Ok(has_former_name && !history::includes(&writers(tables, &backup.swarm)?.own, backup))
}

fn advice(backup: &Backup, is_deployed: bool) -> String {
    let Backup { volume, service_name, .. } = backup;
    let restore = |options: &[&str]| {
        let words = ["skep", "volume", "restore"].into_iter().chain(options.iter().copied());
        command(words.chain(["--id", backup.short_id(), volume]))
    };
    let steps = if is_deployed {
        format!("if its data is missing, run '{}'", restore(&["--stop"]))
    } else if backup.kind() == backup::Kind::Files && data_names::is_volume(volume) {
        format!("run '{}', and then deploy {service_name} again", restore(&[]))
    } else {
        format!("deploy {service_name} again, and then run '{}'", restore(&["--stop"]))
    };
    let load = match backup.kind() {
        backup::Kind::Dump => ", with --load if it is a dump of your own command",
        _ => "",
    };
    format!("{volume} has a backup, but is newer than the state that was restored; {steps}{load}")
}
