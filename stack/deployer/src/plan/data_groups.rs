//! The data groups of a deployment.

use std::collections::BTreeMap;

use prost::Message as _;
use skep_objects::{
    data_group::{DataGroup, outline},
    volumes::spec_name,
};
use skep_proto::{
    skep::{ChangeAction, DeploymentPlan, ServiceChange},
    swarmkit::{Service, ServiceSpec},
};
use skep_resources::data_groups::Members;
use skep_store::{By, Tables};

use crate::{Refused, content::listed};

/// The record of a deployment is written again with each step.
const MEMBERS_BYTES_MAX: usize = 256 << 10;

/// The services that join a group, leave one, or change their data in it.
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
        Members::new(specs.iter().copied().cloned()).check(tables).map_err(|split| {
            let names = listed(specs.iter().map(|spec| spec_name(spec).to_owned()).collect(), ", ");
            Refused(format!("all tasks of {names} must run on the node with their data: {split}"))
        })
    })
}
