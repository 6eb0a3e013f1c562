//! Which nodes lack IPVS, and which services need it.
//!
//! An engine implements virtual IPs and ingress ports with the kernel's IPVS. Without it, the
//! engine starts the tasks all the same, but no connection to these addresses succeeds.

use skep_proto::{
    pairing::{NO_IPVS_LABEL, label},
    skep::IpvsSupport,
    swarmkit::{Node, PortConfig, ServiceSpec, endpoint_spec::ResolutionMode},
};
use skep_store::Tables;

use crate::{
    labels::{self, WITHOUT_IPVS},
    network::dns_names::attachments,
    node::{is_drained, machines, runs_tasks},
    service::{is_job_spec, spec_needs_ingress},
};

/// Whether the node's daemon has reported that its engine cannot use IPVS.
pub fn is_missing_on(node: &Node) -> bool {
    label(node, NO_IPVS_LABEL).is_some()
}

/// Returns the nodes that get tasks. A node that is down counts, and so do drained nodes if there
/// is no other, so that a reboot does not change how a project is deployed.
pub fn nodes_for_tasks(tables: &Tables) -> Vec<&Node> {
    let all = machines(tables).filter(|node| runs_tasks(node, node.description.as_ref()));
    let (drained, others): (Vec<_>, Vec<_>) = all.partition(|node| is_drained(node));
    if others.is_empty() { drained } else { others }
}

/// Counts the nodes that get tasks, and those of them that lack IPVS.
pub fn support(tables: &Tables) -> IpvsSupport {
    let mut support = IpvsSupport::default();
    for node in nodes_for_tasks(tables) {
        support.nodes += 1;
        support.nodes_without += u32::from(is_missing_on(node));
    }
    support
}

/// Whether no node that gets tasks has IPVS.
pub fn is_missing_everywhere(support: IpvsSupport) -> bool {
    support.nodes_without > 0 && support.nodes_without == support.nodes
}

/// Whether the name of the service resolves to a virtual IP. Nobody connects to a job.
pub fn has_virtual_ip(spec: &ServiceSpec) -> bool {
    let mode = spec.endpoint.as_ref().map_or(ResolutionMode::Vip, |endpoint| endpoint.mode());
    mode == ResolutionMode::Vip && !is_job_spec(spec)
}

/// Whether a service needs IPVS: for an ingress port, or for its virtual IP on a network where it
/// may have a client. `has_client` gets the network as the spec names it.
pub fn is_needed_by(spec: &ServiceSpec, has_client: impl Fn(&str) -> bool) -> bool {
    spec_needs_ingress(spec)
        || has_virtual_ip(spec) && attachments(spec).any(|network| has_client(&network.target))
}

/// Whether `skep up` has changed this port of a service from ingress mode to host mode.
pub fn replaces_ingress(spec: &ServiceSpec, port: &PortConfig) -> bool {
    let mut changed = labels::text(spec, WITHOUT_IPVS).into_iter().flat_map(|all| all.split(','));
    changed.any(|number| number.parse() == Ok(port.published_port))
}
