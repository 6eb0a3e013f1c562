//! No acknowledged write is lost. A restore loses only what was acknowledged after its backup began.

use skep_proto::swarmkit::{Config, Service};

use crate::{operator::ledger::Ledger, world::World};

pub fn check(world: &World, ledger: &Ledger) -> Result<(), String> {
    let tables = world.committed().ok_or("there is no state")?;
    let has_service = |id: &&String| tables.get_text::<Service>(id).is_some();
    if let Some(id) = ledger.configs.iter().find(|id| tables.get_text::<Config>(id).is_none()) {
        return Err(format!("config {id} was created and is gone"));
    }
    if let Some(id) =
        ledger.services.difference(&ledger.unwanted_services).find(|id| !has_service(id))
    {
        return Err(format!("service {id} was created and is gone"));
    }
    match ledger.removed_services.iter().find(has_service) {
        Some(id) => Err(format!("service {id} was removed and is there")),
        None => Ok(()),
    }
}
