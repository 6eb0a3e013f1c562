//! No acknowledged write is lost. A restore loses only what was acknowledged after its backup
//! began.

use skep_proto::swarmkit::{Config, Node, Service, Task};
use skep_store::Object;

use super::change::Change;
use crate::{Violation, operator::ledger::Ledger, world::World};

/// The state only moves forward: what a manager has applied is never replaced by an older version.
pub fn check_change(change: &Change) -> Result<(), Violation> {
    check_versions::<Node>(change)?;
    check_versions::<Service>(change)?;
    check_versions::<Task>(change)
}

fn check_versions<T: Object>(change: &Change) -> Result<(), Violation> {
    let version =
        |object: &T| object.meta().and_then(|meta| meta.version).unwrap_or_default().index;
    for (old, new) in change.of::<T>().filter_map(|(old, new)| old.zip(new)) {
        let (id, was, is) = (new.id(), version(old), version(new));
        if is < was {
            return Err(violation!("{} {id} went back from version {was} to {is}", T::KIND));
        }
    }
    Ok(())
}

pub fn check(world: &World, ledger: &Ledger) -> Result<(), Violation> {
    let tables = world.committed().ok_or_else(|| violation!("there is no state"))?;
    let has_service = |id: &&String| tables.get_text::<Service>(id).is_some();
    if let Some(id) = ledger.configs.iter().find(|id| tables.get_text::<Config>(id).is_none()) {
        return Err(violation!("config {id} was created and is gone"));
    }
    if let Some(id) =
        ledger.services.difference(&ledger.unwanted_services).find(|id| !has_service(id))
    {
        return Err(violation!("service {id} was created and is gone"));
    }
    match ledger.removed_services.iter().find(has_service) {
        Some(id) => Err(violation!("service {id} was removed and is there")),
        None => Ok(()),
    }
}
