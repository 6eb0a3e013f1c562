//! Warns of services that may lose their local data or their host names, or write beside another
//! stack, and of specs that probably do not mean what they say.

use std::collections::BTreeSet;

use skep_objects::{
    https::{
        https_route::{is_protected, open_ports},
        project_networks,
    },
    service::warnings::of_spec,
    volumes::writers::Writers,
};
use skep_placement::data_warnings::DataWarnings;
use skep_proto::{
    skep::{ChangeAction, ServiceChange},
    swarmkit::{Service, ServiceSpec},
};

use crate::{Swarm, content::listed, losses, stack_of, steps::is_step, swarm::name_of};

/// Warnings about single services; `skep doctor` has the others.
const WARNINGS_MAX: usize = 20;

/// Collects the warnings about the services that a deployment creates or changes.
pub fn warnings(swarm: Swarm<'_>, stack: &str, changes: &[ServiceChange]) -> Vec<String> {
    let data = DataWarnings::new(swarm.tables, changes.iter().flat_map(|change| &change.new));
    let services = swarm.tables.all::<Service>().map(|service| &**service);
    let outside = services.filter(|service| stack_of(*service) != Some(stack));
    let writers = Writers::of_services(swarm.tables, outside);
    let specs = changes.iter().flat_map(|change| &change.new);
    local_data(&data, changes)
        .into_iter()
        .chain(restarts_for_safety(changes))
        .chain(changes.iter().flat_map(losses_of_service).take(WARNINGS_MAX))
        .chain(split_volumes(&data, changes))
        .chain(specs.flat_map(|spec| writers.warnings(spec)).take(WARNINGS_MAX))
        .chain(of_specs(&data, changes).take(WARNINGS_MAX))
        .collect()
}

/// Names the services that restart because others can reach them past the proxy. Their files may
/// not have changed.
fn restarts_for_safety(changes: &[ServiceChange]) -> Vec<String> {
    let names = |applies: fn(&ServiceSpec, &ServiceSpec) -> bool| -> Vec<String> {
        let affected = changes.iter().filter(|change| {
            change.old.as_ref().zip(change.new.as_ref()).is_some_and(|(old, new)| applies(old, new))
        });
        affected.map(|change| change.name.clone()).collect()
    };
    let closes_port = |old: &ServiceSpec, new: &ServiceSpec| {
        !open_ports(old).is_empty() && is_protected(new) && open_ports(new).is_empty()
    };

    let reasons = [
        (names(project_networks::leaves_shared), "on a network that other sites cannot reach"),
        (names(closes_port), "without the published port, where no visitor was checked"),
    ];
    let given = reasons.into_iter().filter(|(names, _)| !names.is_empty());
    given.map(|(names, how)| format!("restarting {} {how}", listed(names, ", "))).collect()
}

/// Returns the warnings about the new specs. Each appears once, and names all services that it
/// concerns.
fn of_specs(data: &DataWarnings<'_>, changes: &[ServiceChange]) -> impl Iterator<Item = String> {
    let mut all: Vec<(String, Vec<String>)> = Vec::new();
    for change in changes {
        let Some(spec) = &change.new else { continue };
        for warning in [of_spec(spec), data.of_volumes(spec)].concat() {
            match all.iter_mut().take(WARNINGS_MAX).find(|(known, _)| *known == warning) {
                Some((_, names)) => names.push(change.name.clone()),
                None => all.push((warning, vec![change.name.clone()])),
            }
        }
    }
    all.into_iter().map(|(warning, names)| {
        let noun = if names.len() == 1 { "service" } else { "services" };
        format!("{noun} {}: {warning}", listed(names, ", "))
    })
}

/// Returns a warning if the changes leave host names that no service in the swarm serves any more.
pub fn lost_sites(swarm: Swarm<'_>, changes: &[ServiceChange]) -> Option<String> {
    let changed = changes.iter().filter(|change| change.action() != ChangeAction::Keep);
    let names: BTreeSet<&str> = changed.map(|change| change.name.as_str()).collect();
    let before = names.iter().filter_map(|name| swarm.service(name)?.spec.as_ref());
    let services = swarm.tables.all::<Service>().map(|service| &**service);
    let unchanged = services.filter(|service| !names.contains(name_of(*service)));
    let new = changes.iter().filter_map(|change| change.new.as_ref());
    losses::of_sites(before, new.chain(unchanged.filter_map(|service| service.spec.as_ref())))
}

/// A step has the settings of its service, which gets the warning.
fn losses_of_service(change: &ServiceChange) -> Vec<String> {
    match (&change.old, &change.new) {
        (Some(old), Some(new)) if !is_step(new) => {
            losses::of_volumes(old, new).into_iter().chain(losses::of_updates(old, new)).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns one warning that names the services with local data whose new tasks may run on any of
/// several nodes.
fn local_data(data: &DataWarnings<'_>, changes: &[ServiceChange]) -> Option<String> {
    let may_move = |change: &&ServiceChange| {
        let old = change.old.as_ref().and_then(|old| old.task.as_ref());
        change.new.as_ref().is_some_and(|new| old != new.task.as_ref() && data.may_lose_data(new))
    };
    let names: Vec<String> =
        changes.iter().filter(may_move).map(|change| change.name.clone()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "the new tasks of {} may start on another node, without the data in their volumes; give each the label \
             skep.sticky=true, or skep.local-data=disposable if the data is not needed",
            listed(names, ", ")
        )
    })
}

/// Returns one warning that names the shared volumes whose services may be placed on different
/// nodes.
fn split_volumes(data: &DataWarnings<'_>, changes: &[ServiceChange]) -> Option<String> {
    let specs = changes.iter().flat_map(|change| &change.new);
    let names: BTreeSet<String> = specs.flat_map(|spec| data.split_volumes(spec)).collect();
    (!names.is_empty()).then(|| {
        format!(
            "the services that share volume {} may run on different nodes, each with its own copy; give them the \
             same label skep.data-group=NAME",
            listed(Vec::from_iter(names), ", ")
        )
    })
}
