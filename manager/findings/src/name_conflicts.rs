//! Names of a stack that can lead to a service outside of it.

use skep_access::name_conflicts::are_allowed;
use skep_diagnosis::{Finding, Id, Severity, title};
use skep_objects::{
    containers::service,
    dns_names::{Conflict, conflicts},
    quote::bare,
    volumes::spec_name,
};
use skep_proto::swarmkit::Network;
use skep_store::{Object as _, Tables};

use super::{Facts, LISTED_MAX, objects};

/// The conflicts that neither stack has an exception for.
pub fn name_conflicts(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let unexpected = conflicts(tables).into_iter().filter(|conflict| {
        !are_allowed(tables, conflict.client) && !are_allowed(tables, conflict.other)
    });
    unexpected.take(LISTED_MAX).map(|conflict| finding(tables, &conflict)).collect()
}

fn finding(tables: &Tables, conflict: &Conflict<'_>) -> Finding {
    let [client, other] = [conflict.client, conflict.other].map(spec_name);
    let network = tables.get_text::<Network>(conflict.network_id);
    let network = network.and_then(|network| network.annotations()).map_or("", |named| &named.name);
    let what = format!(
        "service {client} may connect to {other} in place of its own stack's service, because \
         both have the name {} (on network {network})",
        bare(&conflict.name)
    );
    let advice = "Rename one of the two services, or change its alias or hostname. Then change \
        the passwords that may have reached the wrong one.";
    let services = [client, other].into_iter().filter_map(|name| service(tables, name));
    let title = title!("a name can lead to another stack");
    Finding::new(Id::NameConflict, Severity::Warning, title, what, advice)
        .objects(services.map(objects::service))
}
