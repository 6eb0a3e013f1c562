//! The networks that a plan replaces, and the services that are created again with them.

use skep_objects::{
    network::encryption::is_encrypted,
    service::one_off::{Purpose, purpose_of_service},
};
use skep_proto::{
    skep::{ChangeAction, DeploymentPlan, NetworkChange, StackContent, StackService},
    swarmkit::{Network, Service},
};
use skep_store::{By, Tables};

use super::networks;
use crate::{
    Refused, Swarm,
    compare::{take_credentials, written_spec},
    content::listed,
    swarm::{name_of, of_stack},
};

/// Returns the changes of networks, given the services that the deployment applies or removes.
pub fn of_networks(
    tables: &Tables,
    stack: &str,
    content: &StackContent,
    prune: bool,
) -> Result<Vec<NetworkChange>, Refused> {
    let mut removed = of_stack::<Service>(tables, stack);
    removed.retain(|service| match purpose_of_service(service) {
        None => prune,
        purpose => purpose != Some(Purpose::Run),
    });
    let specs = content.services.iter().filter_map(|service| service.spec.as_ref());
    networks::changes(tables, &content.networks, &networks::Scope::new(stack, specs, removed))
}

/// Marks the services on the networks that are replaced as replaced too, and names them.
pub fn mark_services(swarm: Swarm<'_>, services: &[StackService], changes: &mut DeploymentPlan) {
    let replaced =
        changes.networks.iter().filter(|change| change.action() == ChangeAction::Replace);
    for spec in replaced.filter_map(|change| change.new.as_ref()) {
        let network = swarm.tables.find_one::<Network>(By::Name(networks::name(spec).to_owned()));
        let users =
            network.map(|network| networks::users(swarm.tables, network)).unwrap_or_default();

        let mut names = Vec::new();
        for (change, service) in changes.services.iter_mut().zip(services) {
            let Some(live) = users.iter().find(|user| name_of(&****user) == change.name) else {
                continue;
            };
            change.set_action(ChangeAction::Replace);
            change.old = Some(written_spec(swarm.tables, live));
            change.old.as_mut().and_then(take_credentials);
            change.new.clone_from(&service.spec);
            names.push(change.name.clone());
        }
        if !names.is_empty() {
            let how = if is_encrypted(spec) { "an encrypted one" } else { "a new one" };
            changes.warnings.push(format!(
                "network {} is replaced by {how}, so these services restart, or run again: {}",
                networks::name(spec),
                listed(names, ", ")
            ));
        }
    }
}
