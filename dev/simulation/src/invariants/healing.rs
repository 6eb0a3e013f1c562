//! After a fault has ended, no fewer tasks serve than before it, though nobody repairs anything.

use std::collections::BTreeMap;

use skep_objects::service::is_job;
use skep_proto::swarmkit::{Service, Task, TaskState};
use skep_store::Object as _;

use crate::{Violation, operator::specs::is_failing, world::World};

/// How many tasks of a working release the workers really run, by the name of their service.
pub struct Serving(BTreeMap<String, usize>);

impl Serving {
    pub fn of(world: &World) -> Serving {
        let tables = world.committed().expect("the swarm was formed");
        let mut counts = BTreeMap::new();
        for (task, state) in world.workers().flat_map(|(_, worker)| worker.node().tasks()) {
            let service = tables
                .get::<Task>(&task.id)
                .filter(|task| state == TaskState::Running && !is_failing(task.spec.as_deref()))
                .and_then(|task| tables.get_text::<Service>(&task.service_id));
            if let Some(service) = service.filter(|service| !is_job(service)) {
                *counts.entry(service.name().unwrap_or_default().into_owned()).or_default() += 1;
            }
        }
        Serving(counts)
    }

    pub fn check_restored(&self, world: &World) -> Result<(), Violation> {
        let Serving(now) = Serving::of(world);
        for (name, before) in &self.0 {
            let count = now.get(name).unwrap_or(&0);
            if count < before {
                return Err(violation!("{count} tasks of {name} serve, and {before} did before"));
            }
        }
        Ok(())
    }
}
