//! All volumes of the swarm, from the store and the reports of nodes.

use std::{collections::BTreeMap, sync::Arc};

use skep_diagnosis::finding::shortened;
use skep_objects::{
    backups::{all_data, data_names},
    names,
    node::{machines, runs_tasks},
    task::{containers::tasks_of, state},
    volumes::{host_paths, spec_name},
};
use skep_placement::{Members, Subject, copies, existing, locate, pinned_data::supersedes, pins};
use skep_proto::{
    prost_types::Timestamp,
    skep::{
        BackupStatus, DataMark, LocalVolume, backup, backup_run::Kind, local_volume::State,
        volume_operation::Phase,
    },
    swarmkit::{Node, Service, Task, TaskState},
};
use skep_records::{
    ReadResult as _,
    backups::{slot_of, status_key, status_of},
    get_readable, job_schedule, volumes,
};
use skep_resource_usage::Samples;
use skep_store::Tables;

use crate::{
    inventory::present,
    nodes::why_silent,
    users::{self, User, service_names},
};

/// Lists each volume on each node, sorted by name.
pub fn all(tables: &Tables, samples: &Samples) -> Vec<LocalVolume> {
    let mut keys = present(tables, samples);
    keys.extend(existing::keys(tables));
    let (users, operations) = (users::all(tables), volumes::operations(tables));
    // By the volume and the node, which is empty for a user that may get any.
    let mut users_of: BTreeMap<[&str; 2], Vec<&User>> = BTreeMap::new();
    for user in &users {
        let node_id = user.node.as_ref().map_or("", |node| node.as_str());
        user.volumes
            .iter()
            .for_each(|volume| users_of.entry([&volume.name, node_id]).or_default().push(user));
    }
    let listed = keys.iter().map(|[name, node_id]| {
        let mut volume = describe(tables, samples, name, node_id);
        let users = [node_id.as_str(), ""]
            .into_iter()
            .flat_map(|node| users_of.get(&[name.as_str(), node]));
        add_users(tables, &mut volume, &Vec::from_iter(users.flatten().copied()));
        let of_volume = operations.iter().filter(|one| one.concerns(name));
        let on_node = of_volume.filter(|one| {
            one.node_id == *node_id || one.to_node_id == *node_id && one.phase() >= Phase::Starting
        });
        // A move that has waited for a backup or a restore is older than the steps of that run.
        volume.operation = on_node.max_by_key(|one| (!one.has_ended(), one.number)).cloned();
        volume
    });
    let is_gone = |volume: &LocalVolume| {
        !pins::is_pinned_on(tables, &volume.name, &volume.node_id)
            && matches!(volume.state(), State::Missing | State::NodeRemoved)
    };
    listed.filter(|volume| !is_gone(volume)).collect()
}

/// Describes a volume on a node, without its users and its operation.
pub(crate) fn describe(
    tables: &Tables,
    samples: &Samples,
    name: &str,
    node_id: &str,
) -> LocalVolume {
    let node = tables.get_text::<Node>(node_id);
    let report = node.and_then(|node| samples.of_node(node)?.volumes.as_ref());
    let reported =
        report.and_then(|report| report.volumes.iter().find(|volume| volume.name == name));
    let is_used = || {
        crate::operation::tasks_on(tables, &[name.to_owned()], node_id)
            .any(skep_objects::task::is_on_worker)
    };
    let state = match (node, report, reported) {
        (None, ..) => State::NodeRemoved,
        (_, None, _) => State::NotReporting,
        // The next report has the volume of a new task.
        (_, _, None) if !is_used() => State::Missing,
        _ => State::Present,
    };
    let pin = pins::get(tables, name, node_id).unreadable_as_absent();
    let former_hostname = pin.as_ref().map_or(node_id, |pin| &pin.hostname);
    let is_recorded_as_old = copies::is_old(tables, name, node_id) == Ok(true);
    // The record follows the marks only after some seconds.
    let mark = reported.and_then(|volume| volume.mark.as_ref());
    let is_superseded = |mark: &DataMark| {
        let pins = pins::of_volume(tables, name).unreadable_as_absent();
        pins.into_iter().filter_map(|pin| pin.data).any(|data| supersedes(&data, mark))
    };
    LocalVolume {
        name: name.to_owned(),
        node_id: node_id.to_owned(),
        hostname: node.map_or(former_hostname, |node| names::hostname(node)).to_owned(),
        state: state.into(),
        size_bytes: reported.and_then(|volume| volume.size_bytes),
        is_old: is_recorded_as_old || pin.is_none() && mark.is_some_and(is_superseded),
        pin,
        ..Default::default()
    }
}

fn add_users(tables: &Tables, volume: &mut LocalVolume, users: &[&User]) {
    let backups = users.iter().copied().filter(|user| user.backs_up(&volume.name));
    let times = backups
        .clone()
        .filter(|user| !has_saved_another_copy(tables, &user.service, volume))
        .filter_map(|user| {
            job_schedule::get(tables, &user.service.id).unreadable_as_absent().last_success_at
        });
    let mut labelled = Vec::new();
    // A volume that has lost the label keeps its status.
    let mut last = volume.pin.as_ref().and_then(|pin| status_of(tables, pin)?.last);
    let slot = volume.pin.as_ref().map_or(1, slot_of);
    let last_of = |name: &str, slot| {
        get_readable::<BackupStatus>(tables, &status_key(Kind::Volumes, name, slot))?.last
    };
    for user in users.iter().copied().filter(|_| !volume.is_old) {
        let Some(selection) = user.selection() else { continue };
        let name = &saved_name(user, volume);
        if selection.files.contains(name) {
            let slot = if *name == volume.name { slot } else { user.task.slot.max(1) };
            last = last_of(name, slot).or(last);
        } else if selection.dumped.contains(name) {
            let filed = selection.dump_name().and_then(|name| last_of(name, slot));
            let apart = last_of(&data_names::of_dump(user.name()), user.task.slot);
            last = filed.into_iter().chain(apart).max_by_key(|last| last.created_at).or(last);
        } else {
            // A dump that is only filed under the volume may not have its data.
            let is_uncertain = selection.uncertain.contains(name);
            last.take_if(|last| is_uncertain && last.kind() == backup::Kind::Dump);
            continue;
        }
        labelled.push(user);
    }
    let saved_at = last.map(|last| Timestamp { seconds: last.created_at, nanos: 0 });
    volume.last_backup_at = times.chain(saved_at).max_by_key(|time| time.seconds);
    volume.backup_names = service_names(backups.chain(labelled));
    volume.service_names = service_names(users.iter().copied());
}

/// Returns the name under which a user's backups have the data of a volume: that of the host path
/// that it binds, or else its own. A volume with a mark has its own data, whatever the spec says.
fn saved_name(user: &User, volume: &LocalVolume) -> String {
    let data = volume.pin.as_ref().and_then(|pin| pin.data.as_ref());
    let has_mark = data.is_some_and(|data| !data.id.is_empty());
    let mut written = all_data(user.task.spec.as_deref(), user.name(), user.task.slot).into_iter();
    let found = written.find(|data| !has_mark && data.volume.as_ref() == Some(&volume.name));
    found.map_or_else(|| volume.name.clone(), |data| data.name)
}

/// Whether the last good run of a job was on a node whose data has not moved here.
fn has_saved_another_copy(tables: &Tables, job: &Service, volume: &LocalVolume) -> bool {
    let complete = Vec::from_iter(
        tasks_of(tables, job).filter(|task| state(task) == TaskState::Complete as i32),
    );
    let run = |task: &Task| task.job_iteration.map(|iteration| iteration.index);
    let last = complete.iter().map(|task| run(task)).max();
    let ran_on = |node_id: &str| {
        complete.iter().any(|task| Some(run(task)) == last && task.node_id == node_id)
    };
    !ran_on(&volume.node_id) && copies::keepers(tables, &volume.name).any(|node| ran_on(&node.id))
}

/// Names the nodes that do not report their volumes, with a sentence for each cause.
pub fn warnings(tables: &Tables, samples: &Samples) -> Vec<String> {
    let mut silent: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in machines(tables).filter(|node| runs_tasks(node, node.description.as_ref())) {
        if let Some(why) = why_silent(samples, node) {
            silent.entry(why).or_default().push(names::hostname(node));
        }
    }
    let sentences = silent.into_iter().map(|(why, mut hosts)| {
        hosts.sort_unstable();
        format!("only the volumes of tasks are known on {}: {why}", shortened(&hosts))
    });
    sentences.collect()
}

/// Sentences about the pinned volumes of a service, for explanations and dry runs.
pub fn notes(tables: &Tables, service: &Service) -> Vec<String> {
    const VOLUMES_MAX: usize = 10;
    let users = users::of_service(tables, &Arc::new(service.clone()));
    let names: std::collections::BTreeSet<_> =
        users.iter().flat_map(|user| &user.volumes).map(|volume| &volume.name).collect();
    let note = |name: &String| {
        let pins = match pins::of_volume(tables, name) {
            Ok(pins) => Some(pins).filter(|pins| !pins.is_empty())?,
            Err(error) => return Some(error.to_string()),
        };
        let hosts = shortened(&Vec::from_iter(pins.iter().map(|pin| &pin.hostname)));
        let operation = volumes::active_operation(tables, name)
            .map(|one| format!("; {} is in the phase {}", one.purpose(), one.phase().word()));
        Some(format!("volume {name} is pinned on {hosts}{}", operation.unwrap_or_default()))
    };
    let of_volumes = names.into_iter().filter_map(note).take(VOLUMES_MAX);
    of_volumes.chain(group_note(tables, service)).chain(path_note(service)).collect()
}

fn group_note(tables: &Tables, service: &Service) -> Option<String> {
    let members = Members::of_service(tables, service)?;
    let place = match locate(tables, Subject::Services(&members)) {
        Ok(Some(node)) => format!("runs on {}", volumes::hostname(tables, node.as_str())),
        Ok(None) => "has no node yet; its first task chooses one".to_owned(),
        Err(wait) => format!("has no node: {}", wait.cause()),
    };
    let names = shortened(&Vec::from_iter(members.specs().iter().map(spec_name)));
    Some(format!("its data group ({names}) {place}"))
}

fn path_note(service: &Service) -> Option<String> {
    let spec = service.spec.as_ref().filter(|spec| host_paths::is_compose(spec))?;
    let paths = Vec::from_iter(host_paths::of_spec(spec).into_iter().map(|one| one.path));
    (!paths.is_empty()).then(|| {
        format!(
            "each new task needs a node that has {}; Skep checks that when it places the task",
            shortened(&paths)
        )
    })
}
