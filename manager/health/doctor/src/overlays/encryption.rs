//! Nodes that cannot protect their encrypted networks against a reload of the firewall.

use skep_diagnosis::{Finding, Id, Risk, Severity, finding::shortened, title};
use skep_objects::{
    names,
    network::overlay::{self, Overlay},
    node::machines,
};
use skep_proto::swarmkit::Node;

use crate::{Facts, objects};

/// Nodes whose daemon has failed to install its rules, and which share an encrypted network with
/// another node.
pub fn encryption(facts: &Facts<'_>) -> Vec<Finding> {
    let Some((tables, samples)) = facts.tables.zip(facts.samples) else { return Vec::new() };
    let problem = |node: &Node| {
        let problem = &samples.of_node(node)?.encryption_problem;
        (!problem.is_empty()).then(|| format!("{} ({problem})", names::hostname(node)))
    };
    let mut nodes = Vec::from_iter(machines(tables).filter(|node| problem(node).is_some()));
    if nodes.is_empty() {
        return Vec::new();
    }

    let mut shared = overlay::all(tables);
    shared.retain(|overlay| overlay.is_encrypted() && overlay.members.len() > 1);
    nodes.retain(|node| shared.iter().any(|overlay| overlay.member(&node.id).is_some()));
    if nodes.is_empty() {
        return Vec::new();
    }

    let problems = Vec::from_iter(nodes.iter().filter_map(|node| problem(node)));
    let what = format!(
        "after a reload of the firewall, encrypted networks can send in clear from {}",
        shortened(&problems)
    );
    let advice = "Install the package nftables there, and run skepd as root outside a container. \
                  It then adds its rules within seconds.";
    let is_used = shared.iter().any(Overlay::has_tasks);
    let severity = if is_used { Severity::Problem } else { Severity::Warning };
    let title = title!("encrypted networks are unprotected");
    let finding = Finding::new(Id::OverlayEncryption, severity, title, what);
    vec![finding.advice(Risk::None, advice).objects(objects::nodes(&nodes))]
}
