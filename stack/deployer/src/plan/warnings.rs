//! Warns of services that may lose their local data or write beside another stack, and of specs
//! that probably do not mean what they say.

use std::collections::BTreeSet;

use skep_objects::{warnings::of_spec, writers::Writers};
use skep_proto::{skep::ServiceChange, swarmkit::Service};
use skep_resources::data_warnings::DataWarnings;

use crate::{Swarm, content::listed, stack_of};

/// Warnings about single services; `skep doctor` has the others.
const WARNINGS_MAX: usize = 20;

/// The warnings for the services that a deployment creates or changes.
pub fn warnings(swarm: Swarm<'_>, stack: &str, changes: &[ServiceChange]) -> Vec<String> {
    let data = DataWarnings::new(swarm.tables, changes.iter().flat_map(|change| &change.new));
    let of_change = |change: &ServiceChange| {
        let warnings =
            change.new.iter().flat_map(|spec| [of_spec(spec), data.of_volumes(spec)].concat());
        warnings.map(|warning| format!("service {}: {warning}", change.name)).collect::<Vec<_>>()
    };
    let services = swarm.tables.all::<Service>().map(|service| &**service);
    let outside = services.filter(|service| stack_of(*service) != Some(stack));
    let writers = Writers::of_services(swarm.tables, outside);
    let specs = changes.iter().flat_map(|change| &change.new);
    local_data(&data, changes)
        .into_iter()
        .chain(split_volumes(&data, changes))
        .chain(specs.flat_map(|spec| writers.warnings(spec)).take(WARNINGS_MAX))
        .chain(changes.iter().flat_map(of_change).take(WARNINGS_MAX))
        .collect()
}

/// One warning for all services with local data that get new tasks, which may run on any of several
/// nodes.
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

/// One warning for all volumes whose services may get different nodes.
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
