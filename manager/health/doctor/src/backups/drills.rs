//! The results of drills.

use std::time::Duration;

use skep_diagnosis::{Action, ActionKind, Finding, Id, Risk, title};
use skep_input::duration::duration_text;
use skep_objects::task::containers::service;
use skep_proto::skep::{BackupFailure, BackupStatus, backup_status::Verdict};
use skep_store::Tables;

use super::age;
use crate::objects;

/// Builds the finding for the verdict in a drill's status. Returns `None` before the first drill.
pub fn result(tables: &Tables, status: &BackupStatus, now: i64) -> Option<Finding> {
    let name = &status.service_name;
    let last = match &status.last {
        Some(last) => format!("its newest proven backup is {} old", age(now, last.created_at)),
        None => "it has no proven backup".to_owned(),
    };
    let cause = status.error.trim_end_matches('.');
    let again = Action::skep(Risk::None, ActionKind::RunBackup, ["backup", "drill", name]);

    let finding = match status.verdict() {
        Verdict::Failed if status.failure() == BackupFailure::Unusable => {
            let title = title!("the service does not work on its backup");
            let what = format!("in a drill, {name} did not work on its restored backup; {last}");
            let advice = format!(
                "The result: {cause}. None of its backups is deleted until a drill passes, or \
                 until you run 'skep backup accept {name}'. Correct the backup or the drill's commands, make a new backup, and run:"
            );
            Finding::problem(Id::BackupDrill, title, what).quote(&advice).actions([again])
        }
        Verdict::Failed => {
            let title = title!("the drill could not be run");
            let what = format!("the drill of {name} could not be run; {last}");
            let advice = format!("The cause: {cause}. Skep tries again by itself:");
            Finding::problem(Id::BackupDrill, title, what).quote(&advice).actions([again])
        }
        Verdict::Overdue => {
            let what = format!("the drill of {name} is overdue; {last}");
            Finding::problem(Id::BackupDrill, title!("the drill is overdue"), what)
                .advice(Risk::None, "Two due times have passed without a success. Run it now:")
                .actions([again])
        }
        _ => {
            status.last.as_ref()?;
            let time = duration_text(Duration::from_secs(status.restore_millis.div_ceil(1000)));
            Finding::fine(
                Id::BackupDrill,
                format!("{name} was restored in {time} in a drill; {last}"),
            )
        }
    };

    Some(finding.objects(service(tables, name).map(objects::service)))
}
