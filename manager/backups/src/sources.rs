//! The volumes that labels ask to back up. Pure.

use std::collections::BTreeSet;

use skep_objects::{
    backups::{BackupPolicy, Retention},
    containers, labels,
};
use skep_placement::pins;
use skep_proto::{
    skep::{
        BackupRun, RunVolume,
        backup_run::{Kind, Mode},
    },
    swarmkit::Service,
};
use skep_resources::{backups::slot_of, volumes::hostname};
use skep_store::Tables;
use skep_volumes::users::{self, User};

/// The volumes of one task, which are saved together.
pub struct Source {
    /// The run that saves them.
    pub run: BackupRun,
    pub schedule: String,
    pub keep: Retention,
}

/// All sources. A volume that services share is only in the one with the most consistent mode.
pub fn all(tables: &Tables) -> Vec<Source> {
    let mut sources = Vec::new();
    for service in tables.all::<Service>() {
        let Some(policy) = BackupPolicy::of(service) else { continue };
        let users = users::of_service(tables, service);
        sources.extend(users.iter().filter_map(|user| of_user(tables, user, &policy)));
    }
    let order = [Mode::Stop, Mode::Command, Mode::Files];
    sources.sort_by_cached_key(|Source { run, .. }| {
        (order.iter().position(|mode| *mode == run.mode()), run.service_name.clone())
    });
    let mut taken = BTreeSet::new();
    sources.retain_mut(|Source { run, .. }| {
        run.volumes.retain(|volume| taken.insert((volume.name.clone(), volume.slot)));
        !run.volumes.is_empty()
    });
    sources
}

/// The stack of the service that makes a backup; empty if it has none, or is gone.
pub fn stack<'t>(tables: &'t Tables, service_name: &str) -> &'t str {
    containers::service(tables, service_name).and_then(labels::stack).unwrap_or_default()
}

/// The source of a task; `None` if it has never had a node. With an unreadable pin it still has
/// one, so that its run fails with that error.
fn of_user(tables: &Tables, user: &User, policy: &BackupPolicy) -> Option<Source> {
    let names = policy.volumes(&user.task);
    let node_id = match user.node {
        Some(node) => Some(node.to_string()),
        None => match pins::of_volume(tables, names.first()?) {
            Ok(pins) => Some(pins.into_iter().next()?.node_id),
            Err(_) => None,
        },
    };
    let volumes = names.iter().map(|name| {
        let slot = match node_id.as_ref().map(|node_id| pins::get(tables, name, node_id)) {
            Some(Ok(pin)) => pin.as_ref().map_or(1, slot_of),
            // With slot 1, it would take the place of the first replica.
            Some(Err(_)) | None => user.task.slot.max(1),
        };
        RunVolume { name: name.clone(), slot, backup: None }
    });
    let seconds = |time: std::time::Duration| time.as_secs().try_into().unwrap_or(i64::MAX);
    let run = BackupRun {
        kind: Kind::Volumes.into(),
        mode: policy.mode.into(),
        volumes: volumes.collect(),
        hostname: node_id.as_ref().map_or("", |node_id| hostname(tables, node_id)).to_owned(),
        node_id: node_id.unwrap_or_default(),
        service_name: user.name().to_owned(),
        command: policy.command.clone(),
        timeout_seconds: seconds(policy.timeout),
        max_downtime_seconds: seconds(policy.max_downtime),
        ..Default::default()
    };
    Some(Source { run, schedule: policy.schedule.clone(), keep: policy.keep })
}
