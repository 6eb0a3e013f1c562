//! A worker has only the secrets that its tasks use.

use std::collections::BTreeMap;

use skep_objects::task::has_ended;
use skep_proto::swarmkit::Task;
use skep_store::Tables;

use super::change::{Change, container};
use crate::{Violation, world::World};

#[derive(Default)]
pub struct Secrets {
    /// The secrets of every task that was ever stored.
    of_task: BTreeMap<String, Vec<String>>,
}

impl Secrets {
    pub fn observe(&mut self, change: &Change) {
        for task in change.of::<Task>().filter_map(|(_, new)| new) {
            let secrets = container(task.spec.as_deref())
                .into_iter()
                .flat_map(|container| &container.secrets);
            self.of_task
                .entry(task.id.clone())
                .or_insert_with(|| secrets.map(|secret| secret.secret_id.clone()).collect());
        }
    }

    pub fn check(&self, world: &World) -> Result<(), Violation> {
        for (machine, worker) in world.workers() {
            for secret in worker.node().held() {
                let uses = |id: &str| {
                    self.of_task.get(id).is_none_or(|secrets| {
                        secrets.iter().any(|secret_id| is_it(&secret, secret_id, id))
                    })
                };
                if !worker.node().tasks().iter().any(|(task, _)| uses(task.id.as_str())) {
                    return Err(violation!(
                        "{} has secret {secret}, which none of its tasks uses",
                        machine.host.name
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Whether what a worker holds is this secret, or the value that its driver has made for this task.
fn is_it(held: &str, secret: &str, task: &str) -> bool {
    held == secret || held.split_once('.') == Some((secret, task))
}

/// Once the swarm has converged, tasks that have ended are no reason to have a secret.
pub fn check_at_rest(world: &World, tables: &Tables) -> Result<(), Violation> {
    for (machine, worker) in world.workers() {
        let tasks =
            tables.all::<Task>().filter(|task| task.node_id == worker.id() && !has_ended(task));
        let tasks = Vec::from_iter(tasks);
        let is_used = |held: &str| {
            tasks.iter().any(|task| {
                let mut secrets = container(task.spec.as_deref())
                    .into_iter()
                    .flat_map(|container| &container.secrets);
                secrets.any(|reference| is_it(held, &reference.secret_id, &task.id))
            })
        };
        if let Some(secret) = worker.node().held().iter().find(|secret| !is_used(secret)) {
            return Err(violation!("{} still has secret {secret}", machine.host.name));
        }
    }
    Ok(())
}
