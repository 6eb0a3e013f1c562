//! The list of all data that tasks write, and whether backups have it. Pure.

use std::collections::BTreeSet;

use skep_objects::{
    backups::{BackupPolicy, Obstacle, Storage, all_data, data_names, is_declined},
    names,
    node::machines,
    service::{is_global, is_job},
    task::{
        containers::{service, tasks_of},
        is_alive,
    },
    volumes::{Mounted, of_slot, slots},
};
use skep_placement::pinned_data;
use skep_proto::{
    ids::NodeId,
    skep::{
        LocalData, LocalVolume,
        local_data::{Coverage, Kind},
        pinned_data::State,
    },
    sticky::required_node,
    swarmkit::{Service, ServiceSpec},
};
use skep_records::backups::{may_have_backup, policy};
use skep_resource_usage::Samples;
use skep_store::Tables;
use skep_volumes::anonymous;

use crate::sources::{self, Source};

/// The maximum number of a service's slots that are searched for a volume.
const SLOTS_MAX: usize = 100;

/// Lists the volumes with data, and all other mounts with lasting data. `listed` has all volumes.
pub fn all(tables: &Tables, samples: &Samples, listed: &[LocalVolume]) -> Vec<LocalData> {
    let mut all = Vec::from_iter(listed.iter().filter_map(|volume| of_volume(tables, volume)));
    let sources = std::cell::LazyCell::new(|| sources::all(tables));
    // Jobs and global services cannot have the label.
    for service in tables.all::<Service>().filter(|one| !is_job(one) && !is_global(one)) {
        let Some(spec) = &service.spec else { continue };
        for data in all_data(spec.task.as_deref(), names::service(service), 1) {
            let kind = match data.storage {
                // The list of volumes has it, with the report of its node.
                Storage::Volume => continue,
                Storage::Unsupported(Obstacle::Anonymous) => Kind::Anonymous,
                _ if data_names::is_volume(&data.name) => Kind::Volume,
                _ => Kind::HostPath,
            };
            let coverage = match kind {
                Kind::Anonymous if leaves_out(spec, &data.name) => Coverage::Declined,
                Kind::Anonymous => Coverage::NotSaved,
                _ => of_mount(tables, &sources, service, &data.name),
            };
            all.push(item(data.name, kind, coverage, service));
        }
    }
    let declared = machines(tables).flat_map(|node| anonymous::on_node(tables, samples, node));
    all.extend(declared.map(|data| of_anonymous(data.service, data.path)));
    // If several copies have the same name, report the one with the worst backup coverage.
    all.sort_by(|one, other| (&one.name, one.coverage).cmp(&(&other.name, other.coverage)));
    all.dedup_by(|next, kept| next.name == kept.name);
    all
}

fn item(name: String, kind: Kind, coverage: Coverage, service: &Service) -> LocalData {
    let service_names = vec![names::service(service).to_owned()];
    LocalData { name, kind: kind.into(), coverage: coverage.into(), service_names }
}

fn of_anonymous(service: &Service, target: &str) -> LocalData {
    let is_declined = service.spec.as_ref().is_some_and(is_declined);
    let coverage = if is_declined { Coverage::Declined } else { Coverage::NotSaved };
    item(data_names::of_path(names::service(service), target), Kind::Anonymous, coverage, service)
}

/// Returns the coverage of a host path, or of a volume whose files cannot be saved.
fn of_mount(tables: &Tables, sources: &[Source], service: &Service, name: &str) -> Coverage {
    let selection = service.spec.as_ref().and_then(|spec| {
        Some(policy(tables, service)?.select(spec.task.as_deref(), names::service(service), 1))
    });
    let is_selected = selection
        .is_some_and(|chosen| chosen.files.iter().chain(&chosen.dumped).any(|one| one == name));
    let is_saved_on = |node: &NodeId| {
        let on_node = sources.iter().filter(|source| source.run.node_id == node.as_str());
        let mut saved = on_node.flat_map(Source::files);
        saved.any(|file| {
            data_names::path(name).is_some_and(|path| data_names::contains(&file.name, path))
        })
    };
    let alive = tasks_of(tables, service).filter(|task| is_alive(task));
    let nodes = BTreeSet::from_iter(alive.filter_map(required_node));
    if is_selected || !nodes.is_empty() && nodes.iter().all(is_saved_on) {
        Coverage::Saved
    } else if service.spec.as_ref().is_some_and(|spec| leaves_out(spec, name)) {
        Coverage::Declined
    } else if policy(tables, service).is_none() && may_have_backup(tables, name) {
        Coverage::Ended
    } else {
        Coverage::NotSaved
    }
}

/// Describes a volume's data. Returns `None` if the volume has no data that anybody relies on.
fn of_volume(tables: &Tables, volume: &LocalVolume) -> Option<LocalData> {
    let users = volume.service_names.iter().filter_map(|name| service(tables, name));
    let users = Vec::from_iter(users.filter_map(|user| Some((user, user.spec.as_ref()?))));
    let writers = Vec::from_iter(users.iter().filter(|(_, spec)| writes(spec, &volume.name)));
    let is_needed = volume.pin.is_some() || writers.iter().any(|(user, _)| !is_global(user));
    if volume.is_old || !has_data(volume) || !is_needed {
        return None;
    }
    let was_saved = volume.last_backup_at.is_some();
    let is_left_out = if writers.is_empty() {
        users.iter().any(|(_, spec)| is_declined(spec))
    } else {
        writers.iter().any(|(_, spec)| leaves_out(spec, &volume.name))
    };
    // Data that nothing changes needs only one backup.
    let coverage = if !volume.backup_names.is_empty() || writers.is_empty() && was_saved {
        Coverage::Saved
    } else if is_left_out {
        Coverage::Declined
    } else if was_saved {
        Coverage::Ended
    } else {
        Coverage::NotSaved
    };
    Some(LocalData {
        name: volume.name.clone(),
        kind: Kind::Volume.into(),
        coverage: coverage.into(),
        service_names: volume.service_names.clone(),
    })
}

/// Returns whether the volume has data. While its node does not report, the pin decides.
fn has_data(volume: &LocalVolume) -> bool {
    match volume.size_bytes {
        Some(bytes) => bytes > 0,
        None => volume.pin.as_ref().and_then(pinned_data::state) == Some(State::Matching),
    }
}

fn writes(spec: &ServiceSpec, name: &str) -> bool {
    let written = Mounted { name: name.to_owned(), is_read_only: false };
    slots(spec).take(SLOTS_MAX).any(|slot| of_slot(spec, slot).contains(&written))
}

/// Whether the labels say that this data needs no backup.
fn leaves_out(spec: &ServiceSpec, name: &str) -> bool {
    let Some(policy) = BackupPolicy::of_spec(spec) else { return is_declined(spec) };
    let service = skep_objects::volumes::spec_name(spec);
    let select = |slot| policy.select(spec.task.as_deref(), service, slot);
    slots(spec).take(SLOTS_MAX).any(|slot| select(slot).declined.iter().any(|one| one == name))
}
