//! The networks of a deployment. They cannot be changed, so only missing ones are created.

use ipnet::IpNet;
use skep_proto::{
    skep::{ChangeAction, NetworkChange},
    swarmkit::{Network, NetworkSpec},
};
use skep_store::{By, Tables};

use crate::{Refused, names::STACK_LABEL, swarm::name_of};

/// The name of a network by its spec.
pub fn name(spec: &NetworkSpec) -> &str {
    spec.annotations.as_ref().map_or("", |annotations| &annotations.name)
}

/// The networks to create, and those that differ from the file.
pub fn changes(tables: &Tables, wanted: &[NetworkSpec]) -> Result<Vec<NetworkChange>, Refused> {
    let mut changes = Vec::new();
    let mut subnets: Vec<(IpNet, &str)> = Vec::new();
    for spec in wanted {
        let (action, old) = match tables.find_one::<Network>(By::Name(name(spec).to_owned())) {
            None => {
                add_subnets(spec, &mut subnets)?;
                (ChangeAction::Create, None)
            }
            Some(live) if name_of(&**live) != name(spec) => {
                return Err(Refused(format!(
                    "network {} exists, and differs from {} only in case; use one spelling",
                    name_of(&**live),
                    name(spec)
                )));
            }
            Some(live) if live.spec.as_ref().map(without_stack) == Some(without_stack(spec)) => {
                continue;
            }
            Some(live) => (ChangeAction::Keep, live.spec.clone()),
        };
        changes.push(NetworkChange { action: action.into(), old, new: Some(spec.clone()) });
    }
    Ok(changes)
}

/// Stacks can share a network by its name.
fn without_stack(spec: &NetworkSpec) -> NetworkSpec {
    let mut spec = spec.clone();
    spec.annotations.get_or_insert_default().labels.remove(STACK_LABEL);
    spec
}

/// The managers compare a new network only with those that exist.
fn add_subnets<'s>(
    spec: &'s NetworkSpec,
    subnets: &mut Vec<(IpNet, &'s str)>,
) -> Result<(), Refused> {
    let configs = spec.ipam.iter().flat_map(|ipam| &ipam.configs);
    let asked = configs.filter_map(|config| config.subnet.parse::<IpNet>().ok());
    // A subnet such as 0.0.0.0/26 gives only a size.
    for subnet in asked.filter(|subnet| !subnet.addr().is_unspecified()) {
        let overlaps =
            |(other, _): &&(IpNet, &str)| other.contains(&subnet) || subnet.contains(other);
        if let Some((_, other)) = subnets.iter().find(overlaps) {
            return Err(Refused(format!(
                "subnet {subnet} of network {} overlaps with network {other}; change one of them",
                name(spec)
            )));
        }
        subnets.push((subnet, name(spec)));
    }
    Ok(())
}
