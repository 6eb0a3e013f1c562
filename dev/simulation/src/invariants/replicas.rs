//! Managers that have applied the same entries have the same objects.

use skep_proto::swarmkit::{
    Cluster, Config, Extension, Network, Node, Resource, Secret, Service, Task, Volume,
};
use skep_store::{Object, Tables};

use crate::{Violation, world::World};

pub fn check(world: &World) -> Result<(), Violation> {
    let newest = world.committed().ok_or_else(|| violation!("there is no state"))?;
    let comparisons = [
        same::<Cluster>,
        same::<Config>,
        same::<Extension>,
        same::<Network>,
        same::<Node>,
        same::<Resource>,
        same::<Secret>,
        same::<Service>,
        same::<Task>,
        same::<Volume>,
    ];
    for machine in world.daemons() {
        let view = machine.manager().map(|manager| manager.view());
        if let Some(view) = view.filter(|view| view.version() == newest.version()) {
            let compared = comparisons.iter().try_for_each(|same| same(&view, newest));
            compared.map_err(|kind| {
                violation!("{} has another {kind} table than another manager", machine.host.name)
            })?;
        }
    }
    Ok(())
}

fn same<T: Object>(one: &Tables, other: &Tables) -> Result<(), &'static str> {
    if one.all::<T>().eq(other.all::<T>()) { Ok(()) } else { Err(T::KIND.as_str()) }
}
