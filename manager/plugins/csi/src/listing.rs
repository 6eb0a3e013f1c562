//! The state of cluster volumes in words, for lists, explanations and findings.

use std::collections::{BTreeMap, BTreeSet};

use skep_objects::{
    names,
    node::is_lost,
    task::is_wanted,
    volumes::{
        cluster_volumes::{availability, driver, group, name, sources, users, users_on},
        mounts, service_name,
    },
};
use skep_proto::{
    skep::ClusterVolume,
    swarmkit::{
        Node, Service, Volume, VolumePublishStatus, mount::Type, volume_publish_status::State,
        volume_spec::VolumeAvailability,
    },
};
use skep_records::{cluster_volumes as records, volumes::hostname};
use skep_store::Tables;

/// The most volumes in the notes of one service.
const NOTES_MAX: usize = 10;

/// All cluster volumes.
pub fn all(tables: &Tables) -> Vec<ClusterVolume> {
    let mut mounted_by: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for service in tables.all::<Service>() {
        for source in sources_of(service) {
            mounted_by.entry(source).or_default().insert(names::service(service));
        }
    }
    let listed = tables.all::<Volume>().map(|volume| {
        let mut services = mounted_by.remove(name(volume)).unwrap_or_default();
        services.extend(users(tables, volume).map(|task| service_name(task)));
        let nodes = volume.publish_status.iter().map(|status| hostname(tables, &status.node_id));
        let capacity = volume.volume_info.as_ref().map_or(0, |info| info.capacity_bytes);
        ClusterVolume {
            id: volume.id.clone(),
            name: name(volume).to_owned(),
            driver: driver(volume).to_owned(),
            group: group(volume).to_owned(),
            size_bytes: u64::try_from(capacity).ok().filter(|bytes| *bytes > 0),
            hostnames: nodes.map(str::to_owned).collect(),
            service_names: services.into_iter().map(str::to_owned).collect(),
            status: status(volume).to_owned(),
            problem: problem(tables, volume).unwrap_or_default(),
        }
    });
    listed.collect()
}

/// A sentence for each volume of the service that has a problem.
pub fn notes(tables: &Tables, service: &Service) -> Vec<String> {
    let wanted = BTreeSet::from_iter(sources_of(service));
    let mounted =
        tables.all::<Volume>().filter(|one| sources(one).any(|source| wanted.contains(&*source)));
    let notes = mounted.filter_map(|volume| {
        Some(format!("cluster volume {}: {}", name(volume), problem(tables, volume)?))
    });
    notes.take(NOTES_MAX).collect()
}

fn sources_of(service: &Service) -> impl Iterator<Item = &str> {
    let mounts = mounts(service.task_spec());
    mounts.iter().filter(|mount| mount.r#type() == Type::Cluster).map(|mount| &*mount.source)
}

fn status(volume: &Volume) -> &'static str {
    let has = |state| volume.publish_status.iter().any(|status| status.state() == state);
    match availability(volume) {
        _ if volume.pending_delete => "deleting",
        _ if volume.volume_info.is_none() => "creating",
        _ if has(State::PendingNodeUnpublish) => "unmounting",
        _ if has(State::PendingUnpublish) => "detaching",
        _ if has(State::PendingPublish) => "attaching",
        VolumeAvailability::Drain if has(State::Published) => "draining",
        VolumeAvailability::Drain => "drained",
        VolumeAvailability::Pause => "paused",
        VolumeAvailability::Active if has(State::Published) => "attached",
        VolumeAvailability::Active => "available",
    }
}

/// Returns the problem that blocks a cluster volume, if there is one.
pub fn problem(tables: &Tables, volume: &Volume) -> Option<String> {
    match records::get(tables, &volume.id) {
        Err(error) => Some(error.to_string()),
        Ok(record) if !record.error.is_empty() => Some(record.error),
        Ok(_) => volume.publish_status.iter().find_map(|status| problem_on(tables, volume, status)),
    }
}

fn problem_on(tables: &Tables, volume: &Volume, status: &VolumePublishStatus) -> Option<String> {
    let VolumePublishStatus { node_id, message, .. } = status;
    let host = hostname(tables, node_id);
    if !message.is_empty() {
        return Some(format!("on {host}, {message}"));
    }
    let waits_for_node = status.state() != State::PendingUnpublish
        && is_lost(tables.get_text::<Node>(node_id)?)
        && !users_on(tables, volume, node_id).any(|task| is_wanted(task));
    waits_for_node.then(|| {
        let command = format!("skep volume detach --node {node_id} {}", name(volume));
        format!("{host} is down and still has it; if that machine is off, run '{command}'")
    })
}
