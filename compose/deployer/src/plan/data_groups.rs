//! The data groups of a deployment.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use skep_objects::{
    task::{is_alive, is_on_worker},
    volumes::{
        data_group::{DataGroup, outline},
        service_name, spec_name,
    },
};
use skep_placement::{Members, Subject, locate, pins};
use skep_proto::{
    skep::{ChangeAction, DeploymentPlan, ServiceChange},
    swarmkit::{Service, ServiceSpec},
};
use skep_records::volumes;
use skep_store::{By, Tables};

use crate::{Refused, content::listed};

/// The record of a deployment is written again with each step.
const MEMBERS_BYTES_MAX: usize = 256 << 10;

/// Returns the specs of the services that join a data group, leave one, or change their data in it.
pub fn changed_members(changes: &[ServiceChange]) -> Result<Vec<ServiceSpec>, Refused> {
    let changed = changes.iter().filter_map(|change| {
        let (old, new) = (change.old.as_ref(), change.new.as_ref()?);
        old.into_iter().chain([new]).find_map(DataGroup::of)?;
        Some(outline(new)).filter(|new| old.map(outline).as_ref() != Some(new))
    });
    let members = Vec::from_iter(changed);
    if members.iter().map(|spec| spec.encoded_len()).sum::<usize>() > MEMBERS_BYTES_MAX {
        return Err(Refused("the stack has too many services in data groups; split it".into()));
    }
    Ok(members)
}

/// Refuses a plan that would join data on several nodes. The message names the nodes of volumes, so
/// first check that the author may mount them.
pub fn check_data_groups(tables: &Tables, plan: &DeploymentPlan) -> Result<(), Refused> {
    let mut groups: BTreeMap<DataGroup<'_>, Vec<&ServiceSpec>> = BTreeMap::new();
    for change in plan.services.iter().filter(|change| change.action() != ChangeAction::Remove) {
        let stored = || tables.find_one::<Service>(By::Name(change.name.clone()))?.spec.as_ref();
        if let Some(spec) = change.new.as_ref().or_else(stored)
            && let Some(group) = DataGroup::of(spec)
        {
            groups.entry(group).or_default().push(spec);
        }
    }
    groups.into_values().try_for_each(|specs| {
        let members = Members::new(specs.iter().copied().cloned());
        members.check(tables).map_err(|split| {
            let why = strays(tables, &members).unwrap_or_else(|| split.to_string());
            let names = listed(specs.iter().map(|spec| spec_name(spec).to_owned()).collect(), ", ");
            Refused(format!("all tasks of {names} must run on the node with their data: {why}"))
        })
    })
}

/// Returns advice for a data group whose pins agree, but whose members run on another node, as an
/// older leader leaves them. Neither a move nor a pin helps then.
fn strays(tables: &Tables, members: &Members) -> Option<String> {
    let node_id = locate(tables, Subject::Services(members)).ok()??.to_string();
    members.volumes().iter().find(|name| pins::is_pinned(tables, name))?;
    let running = members.tasks(tables).filter(|task| is_alive(task) && is_on_worker(task));
    let elsewhere = running.filter(|task| task.node_id != node_id);
    let names = BTreeSet::from_iter(elsewhere.map(service_name));
    // Only the next task of a service that is a member already goes to the group's node.
    let is_member = |name: &&str| {
        let service = tables.find_one::<Service>(By::Name((*name).to_owned()));
        service.is_some_and(|service| DataGroup::of_service(service).is_some())
    };
    let first = names.first().filter(|_| names.iter().all(is_member))?;
    Some(format!(
        "that is {}, but tasks of {} run elsewhere, with copies of their own; save what you need \
         of those with 'skep cp', and restart each such service, as with \
         'skep service update --force {first}'",
        volumes::hostname(tables, &node_id),
        listed(names.iter().map(|name| (*name).to_owned()).collect(), ", ")
    ))
}
