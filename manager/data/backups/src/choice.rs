//! Which backup a restore or a drill takes. Pure.

use skep_objects::{backups::data_names, task::containers::service};
use skep_placement::pins;
use skep_proto::skep::{Backup, RestoreBackupsRequest, RunVolume, backup::Kind, backup_run::Mode};
use skep_records::backups::lineage;
use skep_restic::catalog::Catalog;
use skep_store::Tables;
use skep_volumes::{Result, refuse};

use crate::{
    repository::find,
    sources::{self, Source},
};

/// The backups that a swarm may choose from.
pub struct Choice {
    pub catalog: Catalog,
    /// The present name of the swarm, and then its names before each restore.
    pub swarms: Vec<String>,
    pub sources: Vec<Source>,
}

/// The volumes of a run that a restore leaves with data of another time.
pub struct Mix {
    pub left_out: Vec<String>,
    /// Those of them that the run has saved.
    pub saved: Vec<String>,
    /// Whether they were saved at one moment, so that the service may rely on that.
    pub is_harmful: bool,
    pub cause: Cause,
}

/// Why a restore does not give all volumes of a run the data of that run.
#[derive(Clone, Copy)]
pub enum Cause {
    /// The request does not name them.
    NotNamed,
    /// The request names them, but the newest backup of one is of another run.
    OtherRun,
    /// A repair of the repository has removed one of their backups.
    Lost,
    /// The run could not save them.
    LeftOut,
}

impl Mix {
    /// Returns the error message that explains why this volume's backup is not restored, and which
    /// option to add to `skep volume restore`.
    pub fn refusal(&self, name: &str) -> String {
        if matches!(self.cause, Cause::LeftOut) {
            let mut unsaved = self.left_out.clone();
            unsaved.retain(|name| !self.saved.contains(name));
            let together = if self.saved.is_empty() { "" } else { " --together" };
            return format!(
                "{name} was saved without {}, and may not work with their data of another time; \
                 choose a run of all with --id, or add --mix{together}",
                unsaved.join(", ")
            );
        }
        let advice = match self.cause {
            Cause::NotNamed => "add --together to restore them too, or --mix",
            Cause::OtherRun | Cause::LeftOut => "choose a run of all with --id, or add --mix",
            Cause::Lost => {
                "their backup of that time is gone, so choose another with --id, or add --mix"
            }
        };
        format!(
            "{name} was saved at the same moment as {}, and may not work with their data of another time; {advice}",
            self.left_out.join(", ")
        )
    }
}

impl Choice {
    pub fn new(tables: &Tables, catalog: Catalog) -> Result<Choice> {
        Ok(Choice { catalog, swarms: lineage(tables)?, sources: sources::all(tables) })
    }

    fn of_volume<'c>(&'c self, name: &str) -> impl Iterator<Item = &'c Backup> {
        self.catalog.of_lineage(&self.swarms).filter(move |backup| backup.volume == name)
    }

    pub fn source(&self, name: &str, slot: u64) -> Option<&Source> {
        self.sources.iter().find(|source| source.has(name, slot))
    }

    /// Returns the name of the dump that covers the data `name`, if that dump has a backup.
    pub fn dump_of(&self, name: &str) -> Option<&str> {
        let source = self.sources.iter().find(|source| is_dumped_by(source, name))?;
        // The dump is the first part of its run.
        let dump = &source.run.volumes[0];
        Some(&self.newest(&dump.name, dump.slot)?.volume)
    }

    /// Says where the data is, if it is saved under another name.
    fn why_no_backup(&self, name: &str) -> String {
        let has_path = |backup: &&Backup| {
            data_names::path(name).is_some_and(|path| data_names::contains(&backup.volume, path))
        };
        let with_path = self.catalog.of_lineage(&self.swarms).find(has_path);
        match self.dump_of(name).or(with_path.map(|backup| &*backup.volume)) {
            Some(other) if other != name => {
                format!("{name} has no backup of its own; see those of {other}")
            }
            _ => format!("volume {name} has no backup; see 'skep backup ls --all-swarms'"),
        }
    }

    /// Returns the volume's backup from the newest complete run of this swarm. If no run is
    /// complete, returns the newest backup.
    pub fn newest(&self, name: &str, slot: u64) -> Option<&Backup> {
        let of_slot = || self.of_volume(name).filter(|backup| backup.slot == slot);
        of_slot().find(|backup| !lacks_part(self, backup)).or_else(|| of_slot().next())
    }

    /// Returns the backup that a restore request selects for the volume `name`.
    pub fn requested(&self, name: &str, request: &RestoreBackupsRequest) -> Result<Backup> {
        if !request.backup_id.is_empty() {
            let named = find(&self.catalog, &request.backup_id)?;
            // The ID of any backup of a run chooses that run.
            let mut of_run = [named].into_iter().chain(self.catalog.of_run(named));
            return match of_run.find(|backup| backup.volume == name) {
                Some(backup) => Ok(backup.clone()),
                None => refuse(format!(
                    "backup {} is not one of volume {name}; see 'skep backup ls'",
                    named.short_id()
                )),
            };
        }
        // A request without a slot has 0. It is enough if only one slot has backups.
        let is_meant = |slot: &u64| request.slot == 0 || *slot == request.slot;
        let mut slots = self.of_volume(name).map(|backup| backup.slot).filter(is_meant);
        let Some(newest) = slots.next().and_then(|slot| self.newest(name, slot)) else {
            return refuse(self.why_no_backup(name));
        };
        if slots.any(|slot| slot != newest.slot) {
            return refuse(format!(
                "several replicas have a volume {name}; choose one with --slot"
            ));
        }
        Ok(newest.clone())
    }

    /// Describes how the restore would mix data of different runs. Returns `None` if `chosen`
    /// includes every backup of this backup's run whose volume is still in use.
    pub fn mix(&self, tables: &Tables, backup: &Backup, chosen: &[&RunVolume]) -> Option<Mix> {
        let mut left_out = Vec::new();
        for part in self.catalog.of_run(backup).filter(|part| part.kind() == Kind::Files) {
            let is_used = pins::is_pinned(tables, &part.volume)
                || self.source(&part.volume, part.slot).is_some();
            if is_used && !is_among(part, chosen) {
                left_out.push(part.volume.clone());
            }
        }
        let saved = left_out.clone();
        let cause = if has_lost_part(&self.catalog, backup) {
            Cause::Lost
        } else if backup.is_partial {
            Cause::LeftOut
        } else if chosen.iter().any(|volume| left_out.contains(&volume.name)) {
            Cause::OtherRun
        } else {
            Cause::NotNamed
        };
        // The catalog does not list the parts that a run lacks, so their names come from what is
        // backed up now.
        if matches!(cause, Cause::Lost | Cause::LeftOut)
            && let Some(source) = self.source(&backup.volume, backup.slot)
        {
            for volume in source.files() {
                if !self.catalog.of_run(backup).any(|part| part.volume == volume.name) {
                    left_out.push(volume.name.clone());
                }
            }
        }
        if left_out.is_empty() {
            return None;
        }
        left_out.sort();
        left_out.dedup();
        // What the run could not save is no longer backed up.
        let is_resolved = matches!(cause, Cause::LeftOut) && left_out.len() == saved.len();
        let cause = if is_resolved { Cause::NotNamed } else { cause };
        // These two modes save all volumes at one moment. Without a policy, the mode is unknown.
        let policy = service(tables, &backup.service_name)
            .and_then(|service| skep_records::backups::policy(tables, service));
        let is_harmful =
            policy.is_none_or(|policy| matches!(policy.mode, Mode::Stop | Mode::Pause));
        Some(Mix { left_out, saved, is_harmful, cause })
    }
}

/// Whether the dump of the source covers this volume or host path.
fn is_dumped_by(source: &Source, name: &str) -> bool {
    let mut selections = source.users.iter().filter_map(|user| user.selection());
    selections.any(|selection| selection.dumped.iter().any(|dumped| dumped == name))
}

/// Returns whether one of the volumes chosen for a restore has a backup of the same volume and run
/// as `part`.
fn is_among(part: &Backup, chosen: &[&RunVolume]) -> bool {
    let mut backups = chosen.iter().filter_map(|volume| volume.backup.as_ref());
    backups.any(|other| other.volume == part.volume && other.is_of_same_run(part))
}

fn has_lost_part(catalog: &Catalog, backup: &Backup) -> bool {
    catalog.of_run(backup).count() < backup.parts as usize
}

/// Returns whether the run that made this backup lacks the backup of one of its parts.
fn lacks_part(choice: &Choice, backup: &Backup) -> bool {
    if backup.parts > 0 || backup.kind() != Kind::Files {
        return has_lost_part(&choice.catalog, backup);
    }
    // Up to 0.5.0, a receipt did not say how many parts its run has. Such a run is incomplete if it
    // lacks a volume that is saved with this one, and that an earlier run has.
    let Some(source) = choice.source(&backup.volume, backup.slot) else { return false };
    source.files().iter().any(|other| {
        let saved = || choice.of_volume(&other.name).filter(|part| part.slot == other.slot);
        let is_in_this_run = saved().any(|part| part.is_of_same_run(backup));
        let is_earlier = |part: &Backup| part.swarm == backup.swarm && part.number < backup.number;
        !is_in_this_run && saved().any(is_earlier)
    })
}
