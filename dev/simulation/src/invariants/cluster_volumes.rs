//! No task runs without its cluster volume, no volume has two writers, and none stays attached
//! without a task. This looks at the workers and the storage system, not at the store.

use std::collections::BTreeSet;

use skep_proto::swarmkit::TaskState;

use crate::{
    Violation,
    operator::cluster_volumes::{USERS, User},
    world::World,
};

/// The running tasks of a volume, each with the name of its machine.
fn running<'w>(world: &'w World, volume: &str) -> Vec<(&'w String, User)> {
    let mut found = Vec::new();
    for (machine, worker) in world.workers() {
        for (task, state) in worker.node().tasks() {
            let user =
                USERS.iter().find(|user| user.name == task.service_name && user.volume == volume);
            let has_started = matches!(state, TaskState::Starting | TaskState::Running);
            found.extend(user.filter(|_| has_started).map(|user| (&machine.host.name, *user)));
        }
    }
    found
}

pub fn check(world: &World) -> Result<(), Violation> {
    let mut storage = world.plugin.storage.state();
    for (id, disk) in &mut storage.disks {
        let mounting = world.workers().filter(|(_, worker)| worker.node().volumes().contains(id));
        disk.mounted = mounting.map(|(machine, _)| machine.host.name.clone()).collect();
        if !disk.mounted.is_subset(&disk.attached) {
            return Err(violation!("{id} is mounted on {:?}, and not attached", disk.mounted));
        }
        let tasks = running(world, &disk.request.name);
        if let Some((host, user)) = tasks.iter().find(|(host, _)| !disk.mounted.contains(*host)) {
            return Err(violation!("{} runs on {host} without {id}", user.name));
        }
        if disk.request.name != "local" && tasks.iter().filter(|(_, user)| user.writes).count() > 1
        {
            return Err(violation!("{id} has two writers"));
        }
    }
    storage.violations.first().map_or(Ok(()), |what| Err(Violation::new(what)))
}

pub fn check_at_rest(world: &World) -> Result<(), Violation> {
    for (id, disk) in &world.plugin.storage.state().disks {
        let hosts = running(world, &disk.request.name).into_iter().map(|(host, _)| host.clone());
        if disk.attached != BTreeSet::from_iter(hosts) {
            return Err(violation!("{id} is attached to {:?} without a task", disk.attached));
        }
    }
    Ok(())
}
