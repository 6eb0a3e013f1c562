//! Reports which backup a rebuild would find for each volume and host path of a saved state.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::{Failure, one_line},
    output::{Column, Output, bytes, column},
};
use skep_ctl_operations::repository::rows::{age, name_with_slot};
use skep_diagnosis::finding::shortened;
use skep_objects::{
    backups::{
        BackupPolicy, Selection, backup_verdict::failed_drills, data_names, is_declined,
        written_data,
    },
    labels,
    settings::ServiceSettings,
    volumes::{of_slot, slots, spec_name},
};
use skep_proto::{
    skep::{Backup, BackupLineage, BackupStatus, BackupWriters, backup::Kind, backup_run},
    swarmkit::{ServiceSpec, StoreSnapshot, service_spec::Mode},
};
use skep_records::{Typed, backups::slot_of, decode};
use skep_restic::{catalog::Catalog, history::includes};

use crate::volumes;

const COLUMNS: &[Column] = &[
    column("Name", "DATA"),
    column("Backup", "BACKUP"),
    column("Created", "CREATED"),
    column("Size", "SIZE"),
    column("Status", "STATUS"),
    column("Drill", "DRILL"),
];

/// The data by its name and slot.
pub type Data = BTreeMap<(String, u64), Found>;

/// The data that a rebuild would find for one volume or host path.
pub enum Found {
    Backup(Box<Backup>, Drilled),
    /// The labels say that it needs no backup in the repository.
    Declined,
    Nothing,
    /// The backup is newer than the state, and no service of the state has its data.
    Unclaimed(Box<Backup>),
    /// The newest backup that is left, after a later one has gone from the repository.
    Outdated(Box<Backup>),
}

/// The result of the restore drills of a backup, at the time when the state was saved.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Drilled {
    Never,
    Passed,
    /// The last drill of its volume has failed.
    Failed,
}

impl Drilled {
    fn of(backup: &Backup, statuses: &[BackupStatus]) -> Drilled {
        let drills = statuses.iter().filter(|status| status.kind() == backup_run::Kind::Drill);
        if drills.flat_map(|drill| &drill.last).any(|proven| proven.is_of_same_run(backup)) {
            Drilled::Passed
        } else if failed_drills(statuses).contains(&(backup.volume.clone(), backup.slot)) {
            Drilled::Failed
        } else {
            Drilled::Never
        }
    }
}

/// The backups that the restored swarm would choose from.
struct Saved<'s> {
    backups: Vec<&'s Backup>,
    catalog: &'s Catalog,
}

/// All data of the replicated services in this state, as a rebuild would find it.
pub fn data(
    objects: &StoreSnapshot,
    mut catalog: Catalog,
    state: &Backup,
) -> Result<Data, Failure> {
    let all_writers = records::<BackupWriters>(objects)?;
    for writers in &all_writers {
        catalog.mark_diverged(&writers.swarm, &writers.own);
    }
    let lineage = records::<BackupLineage>(objects)?.pop().map(|lineage| lineage.swarms);
    let swarms = lineage.unwrap_or_else(|| vec![state.swarm.clone()]);
    let saved = Saved { backups: catalog.of_lineage(&swarms).collect(), catalog: &catalog };
    let (pins, statuses) = (volumes::pins(objects), records::<BackupStatus>(objects)?);
    let specs = Vec::from_iter(objects.services.iter().filter_map(|service| service.spec.as_ref()));
    let jobs = specs.iter().filter(|spec| ServiceSettings::of(spec).backup.get() == Some(true));
    let of_jobs =
        BTreeSet::from_iter(jobs.flat_map(|job| of_slot(job, 1)).map(|volume| volume.name));

    let mut data = Data::new();
    for spec in specs.iter().filter(|spec| matches!(spec.mode, Some(Mode::Replicated(_)))) {
        for slot in slots(spec) {
            let task = spec.task.as_deref();
            let policy = BackupPolicy::with_repository(spec);
            let selection =
                policy.map(|all| all.select(task, spec_name(spec), slot)).unwrap_or_default();
            for name in written_data(task, spec_name(spec), slot).into_iter().map(|all| all.name) {
                // Replicas on one node share their data.
                let mut pinned = pins.iter().filter(|pin| pin.name == name).map(slot_of);
                let slot = if pinned.clone().any(|pinned| pinned == slot) {
                    slot
                } else {
                    pinned.next().unwrap_or(1)
                };
                let found = match saved.newest(spec, &selection, &name, slot) {
                    _ if is_declined(spec) || selection.declined.contains(&name) => Found::Declined,
                    Some(backup) if catalog.newer_but_gone(backup).is_some() => {
                        Found::Outdated(backup.clone().into())
                    }
                    Some(backup) => {
                        Found::Backup(backup.clone().into(), Drilled::of(backup, &statuses))
                    }
                    None if of_jobs.contains(&name) => Found::Declined,
                    None => Found::Nothing,
                };
                let known = data.entry((name, slot)).or_insert(Found::Nothing);
                if matches!(found, Found::Backup(..) | Found::Outdated(_))
                    || matches!(known, Found::Nothing)
                {
                    *known = found;
                }
            }
        }
    }

    let claimed = BTreeSet::from_iter(data.values().filter_map(|found| match found {
        Found::Backup(backup, _) | Found::Outdated(backup) => Some(backup.volume.clone()),
        _ => None,
    }));
    let is_in_state = |backup: &Backup| {
        let mut of_swarm = all_writers.iter().filter(|writers| writers.swarm == backup.swarm);
        backup.history.is_empty() || of_swarm.any(|writers| includes(&writers.own, backup))
    };
    for backup in catalog.newest_of_data(&swarms) {
        if !claimed.contains(&backup.volume) && !is_in_state(backup) {
            let key = (backup.volume.clone(), backup.slot);
            data.entry(key).or_insert_with(|| Found::Unclaimed(backup.clone().into()));
        }
    }
    Ok(data)
}

impl Saved<'_> {
    fn newest(
        &self,
        spec: &ServiceSpec,
        selection: &Selection,
        name: &str,
        slot: u64,
    ) -> Option<&Backup> {
        let stack = labels::text(spec, labels::STACK);
        let apart = data_names::of_dump(spec_name(spec));
        let has_data = |backup: &&&Backup| match (backup.kind(), data_names::path(name)) {
            (Kind::Dump, _) => {
                selection.dumped.iter().any(|dumped| dumped == name)
                    && (selection.dump_name() == Some(&backup.volume) || backup.volume == apart)
            }
            // Another service of the stack may save the path.
            (_, Some(path)) => {
                data_names::contains(&backup.volume, path)
                    && (data_names::service(&backup.volume) == Some(spec_name(spec))
                        || stack.is_some_and(|stack| self.catalog.is_of_stack(backup, stack)))
            }
            (_, None) => backup.volume == name,
        };
        self.backups.iter().filter(|backup| backup.slot == slot).find(has_data).copied()
    }
}

/// Returns a warning that names the data which has backups, but which the state does not know.
pub fn unclaimed_warning(data: &Data) -> Option<String> {
    let unclaimed = data.iter().filter(|(_, found)| matches!(found, Found::Unclaimed(_)));
    let names = Vec::from_iter(unclaimed.map(|((name, slot), _)| name_with_slot(name, *slot)));
    (!names.is_empty()).then(|| {
        format!(
            "the repository has backups of {}, which this state does not know. Their projects \
             would start empty, so first run 'skep volume restore --all', and follow its advice.",
            names.join(", ")
        )
    })
}

/// Whether the operator of this state has accepted the backups of these other copies of its swarm.
pub fn has_accepted(objects: &StoreSnapshot, others: &[&Backup]) -> bool {
    let writers = records::<BackupWriters>(objects).unwrap_or_default();
    others.iter().all(|other| {
        let mut of_swarm = writers.iter().filter(|record| record.swarm == other.swarm);
        of_swarm.any(|record| includes(&record.accepted, other))
    })
}

fn records<T: Typed>(objects: &StoreSnapshot) -> Result<Vec<T>, Failure> {
    let stored = objects.resources.iter().filter(|resource| resource.kind == T::KIND);
    let records: Result<_, _> = stored.map(decode).collect();
    records
        .map_err(|error| Failure::Invalid(format!("cannot list the data of the backup: {error}")))
}

/// Prints the list. Fails if some data has no backup, a much smaller or incomplete one, one whose
/// run has left other data out, or one on which a drill has failed. Also fails if the state lacks
/// the service of a newer backup, or the newest backup is gone.
pub fn report(output: &mut Output, data: &Data) -> Result<(), Failure> {
    if data.is_empty() {
        return Ok(());
    }
    output.line("")?;
    output.table(COLUMNS, data.iter().map(|(key, found)| row(key, found)))?;
    let is_gap = |found: &Found| match found {
        Found::Backup(backup, drilled) => {
            backup.shrunk_from_bytes > 0
                || backup.is_partial
                || backup.is_incomplete
                || *drilled == Drilled::Failed
        }
        Found::Declined => false,
        Found::Nothing | Found::Unclaimed(_) | Found::Outdated(_) => true,
    };
    let gaps = data.iter().filter(|(_, found)| is_gap(found));
    let gaps = Vec::from_iter(gaps.map(|((name, slot), _)| name_with_slot(name, *slot)));
    if gaps.is_empty() {
        return Ok(());
    }
    Err(Failure::Invalid(one_line(&format!(
        "a rebuild would lack the data of {}; see 'skep backup status', and run 'skep backup run'",
        shortened(&gaps)
    ))))
}

fn row((name, slot): &(String, u64), found: &Found) -> Value {
    let (backup, status) = match found {
        Found::Backup(backup, _) if backup.shrunk_from_bytes > 0 => (Some(backup), "much smaller"),
        Found::Backup(backup, _) if backup.is_partial => (Some(backup), "partial run"),
        Found::Backup(backup, _) if backup.is_incomplete => (Some(backup), "incomplete dump"),
        Found::Outdated(backup) => (Some(backup), "a newer one is gone"),
        Found::Unclaimed(backup) => (Some(backup), "no service in the state"),
        Found::Backup(backup, _) => (Some(backup), backup.kind().word()),
        Found::Declined => (None, "declined"),
        Found::Nothing => (None, "no backup"),
    };
    json!({
        "Name": name_with_slot(name, *slot),
        "Backup": backup.map_or("", |backup| backup.short_id()),
        "Created": backup.map(|backup| age(backup.created_at)).unwrap_or_default(),
        "Size": backup.map(|backup| bytes(backup.size_bytes)).unwrap_or_default(),
        "Status": status,
        "Drill": match found {
            Found::Backup(_, Drilled::Never) => "never",
            Found::Backup(_, Drilled::Passed) => "passed",
            Found::Backup(_, Drilled::Failed) => "failed",
            Found::Declined | Found::Nothing | Found::Unclaimed(_) | Found::Outdated(_) => "",
        },
    })
}
