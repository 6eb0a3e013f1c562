//! Adds information about backups to the findings about lost data.

use skep_diagnosis::{Action, ActionKind, Finding, Id, Risk, Severity, title};
use skep_proto::skep::{BackupRun, LocalVolume, VolumePin, backup, backup_run::Kind};
use skep_records::{
    ReadResult as _,
    backups::{repository, runs, status_of},
};
use skep_store::Tables;

use super::{age, show_backups};

/// Replaces the finding of a volume without its data while that is being restored.
pub fn in_progress(tables: &Tables, name: &str) -> Option<Finding> {
    let restores =
        |run: &BackupRun| run.kind() == Kind::Restore && !run.has_ended() && run.concerns(name);
    let run = runs(tables).into_iter().find(restores)?;
    let title = title!("a volume is being restored");
    let finding = Finding::new(
        Id::VolumeData,
        Severity::Note,
        title,
        format!("volume {name} is being restored on {} ({})", run.hostname, run.phase().word()),
    )
    .advice(Risk::None, "Its tasks start by themselves afterwards. See the progress:");
    Some(finding.actions([show_backups()]))
}

/// A volume whose node has gone before it could confirm the data, as in a rebuild.
pub fn of_removed_node(tables: &Tables, volume: &LocalVolume) -> Finding {
    let LocalVolume { name, hostname, .. } = volume;
    let what = format!("volume {name} is pinned on {hostname}, which was removed");
    let (advice, words): (_, &[&str]) = match repository(tables) {
        Ok(None) => (
            "Pin it on another node, and then fill it:",
            &["volume", "pin", "--force", "--node", "NODE", name],
        ),
        _ => (
            "Its tasks wait. Restore all such volumes onto the current nodes:",
            &["volume", "restore", "--all"],
        ),
    };
    let title = title!("a volume awaits its data");
    let finding = Finding::problem(Id::VolumeData, title, what).advice(Risk::LosesData, advice);
    finding.actions([Action::skep(Risk::LosesData, ActionKind::Run, words.iter().copied())])
}

/// Returns a hint on how to restore the last backup of a pinned volume, if it has one.
pub fn hint(tables: &Tables, pin: &VolumePin, now: i64) -> Option<String> {
    // An unreadable record has its own finding, and no restore works without it.
    repository(tables).unreadable_as_absent()?;
    let (name, last) = (&pin.name, status_of(tables, pin)?.last?);
    let age = age(now, last.created_at);
    Some(match last.kind() {
        backup::Kind::Dump => {
            format!("to load a dump that is {age} old, run `skep volume restore --stop {name}`")
        }
        _ => format!("to restore a backup that is {age} old, run `skep volume restore {name}`"),
    })
}
