//! The host paths that backups save and restore, named as in [`skep_objects::backups::data_names`].
//!
//! A path has no pin. It is on the node of the sticky slots that mount it, and it is locked while
//! an operation says so.

use skep_objects::{
    backups::data_names,
    volumes::{
        self, binds,
        data_group::DataGroup,
        host_paths::{self, is_of_system},
        mounts, mounts_path, spec_name,
    },
};
use skep_proto::{
    ids::NodeId,
    skep::{
        StickySlot, VolumeOperation,
        volume_operation::{Kind, Phase},
    },
    swarmkit::{Service, ServiceSpec, Task},
};
use skep_records::{
    ReadError, ReadResult as _, RecordError, backups::slot_of, volumes::operations,
};
use skep_store::{Tables, Tx};

use crate::{DataWait, pins, sticky_slots};

/// Checks that no operation needs a host path of the task on this node for itself.
pub(crate) fn check_lock(tables: &Tables, task: &Task, node: NodeId) -> Result<(), DataWait> {
    if binds(task).all(|bind| is_of_system(bind.path)) {
        return Ok(());
    }
    for operation in operations(tables).into_iter().filter(has_lock) {
        let is_here = [&operation.node_id, &operation.to_node_id].contains(&&node.to_string());
        if let Some(name) = operation.volumes.iter().find(|name| is_here && mounts_path(task, name))
        {
            return Err(DataWait::Locked { name: name.clone(), purpose: operation.purpose() });
        }
    }
    Ok(())
}

/// A task that does not run yet must not begin on the files that a restore is about to replace.
fn has_lock(operation: &VolumeOperation) -> bool {
    match operation.phase() {
        Phase::Stopping | Phase::Stopped => true,
        Phase::Preparing => operation.kind() == Kind::Import && operation.service_names.is_empty(),
        _ => false,
    }
}

/// Whether a sticky slot keeps this path on a node, or its record cannot be read.
pub fn is_on(tables: &Tables, name: &str, node_id: &str) -> bool {
    slots_on(tables, name, node_id) != Ok(Vec::new())
}

/// Whether this pinned volume only binds a host path, and so has no data of its own to wait for. A
/// volume that has had a mark is older than its options, which the engine then ignores.
pub fn is_bound_volume(tables: &Tables, name: &str, node_id: &str) -> bool {
    // With an unreadable pin, the tasks wait as for any other volume.
    let Some(pin) = pins::get(tables, name, node_id).unreadable_as_absent() else { return false };
    let binds_it = |spec: &ServiceSpec| {
        mounts(spec.task.as_deref()).iter().any(|mount| {
            host_paths::source(mount).is_some()
                && volumes::name(mount, spec_name(spec), slot_of(&pin)).as_deref() == Some(name)
        })
    };
    pin.data.as_ref().is_none_or(|data| data.id.is_empty()) && specs(tables).any(binds_it)
}

/// Moves the slots that need this path to another node. Their tasks then wait until that node has
/// it. The caller must call [`crate::update_waiting_tasks`].
pub fn relocate(tx: &mut Tx, name: &str, from: &str, to: NodeId) -> Result<(), RecordError> {
    for StickySlot { service_name, slot, .. } in slots_on(tx, name, from)? {
        sticky_slots::set(tx, &service_name, slot, Some(to))?;
    }
    for StickySlot { service_name, slot, .. } in slots_on(tx, name, to.as_str())? {
        let spec = specs(tx).find(|spec| spec_name(spec).eq_ignore_ascii_case(&service_name));
        let mut paths = spec.map(host_paths::of_spec).unwrap_or_default();
        paths.retain(|needed| data_names::contains(name, &needed.path));
        sticky_slots::add_paths(tx, &service_name, slot, paths)?;
    }
    Ok(())
}

/// Returns the sticky slots on a node that belong to the service that saves the path, or to another
/// member of its data group.
fn slots_on(tables: &Tables, name: &str, node_id: &str) -> Result<Vec<StickySlot>, ReadError> {
    let is_owner = |spec: &&ServiceSpec| {
        let mut paths = mounts(spec.task.as_deref()).iter().filter_map(host_paths::source);
        data_names::service(name) == Some(spec_name(spec))
            && paths.any(|path| data_names::contains(name, path))
    };
    let Some(owner) = specs(tables).find(is_owner) else { return Ok(Vec::new()) };
    let group = DataGroup::of(owner);
    let mut slots = Vec::new();
    for spec in specs(tables) {
        if spec_name(spec) == spec_name(owner) || group.is_some() && DataGroup::of(spec) == group {
            slots.extend(sticky_slots::list(tables, spec_name(spec))?);
        }
    }
    slots.retain(|record| record.node_id == node_id);
    Ok(slots)
}

fn specs(tables: &Tables) -> impl Iterator<Item = &ServiceSpec> {
    tables.all::<Service>().filter_map(|service| service.spec.as_ref())
}
