//! Findings based on the probes that nodes send through overlay networks.

mod encryption;
#[cfg(test)]
pub(crate) mod tests;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use skep_diagnosis::{Action, Finding, Id, Object, Risk, Severity, finding::shortened, title};
use skep_objects::{
    cluster::DEFAULT_DATA_PATH_PORT,
    names,
    network::{
        is_ingress,
        overlay::{self, MTU_OPTION, Overlay},
    },
    node::{GOSSIP_PORT, engine_release, machines},
};
use skep_proto::{
    skep::{OverlayFailure, overlay_failure::Kind},
    swarmkit::Node,
};

pub use self::encryption::encryption;
use super::{Facts, objects};

/// A failed probe between two nodes that still are members of the network.
struct Failure<'a> {
    overlay: &'a Overlay<'a>,
    /// Sorted by ID, so that both directions are the same pair.
    nodes: [&'a Node; 2],
    reported: &'a OverlayFailure,
}

/// Nodes between which overlay networks pass no packets, or only small ones.
pub fn overlays(facts: &Facts<'_>) -> Vec<Finding> {
    let Some((tables, samples)) = facts.tables.zip(facts.samples) else { return Vec::new() };
    let reports: Vec<_> = machines(tables)
        .filter_map(|node| Some((node, samples.of_node(node)?.overlays.as_ref()?)))
        .collect();
    if reports.iter().all(|(_, report)| report.failures.is_empty()) {
        let is_checked = reports.iter().any(|(_, report)| report.passed > 0);
        let what = "full-size packets pass through the overlay networks";
        return Vec::from_iter(is_checked.then(|| Finding::fine(Id::Overlays, what)));
    }
    let overlays = overlay::all(tables);
    let mut failures = Vec::new();
    for (node, report) in reports {
        failures.extend(report.failures.iter().filter_map(|reported| {
            let overlay = overlays.iter().find(|one| one.network.id == reported.network_id)?;
            let mut nodes =
                [overlay.member(&node.id)?.node, overlay.member(&reported.node_id)?.node];
            nodes.sort_by(|one, other| one.id.cmp(&other.id));
            Some(Failure { overlay, nodes, reported })
        }));
    }
    let of_kinds = |kinds: &[Kind]| {
        Vec::from_iter(failures.iter().filter(|failure| kinds.contains(&failure.reported.kind())))
    };
    let not_peers = of_kinds(&[Kind::NotPeer]);
    // An engine that still lists the other one gets no answer from it either.
    let explained: BTreeSet<_> = not_peers.iter().map(|failure| failure.ids()).collect();
    let mut blocked = of_kinds(&[Kind::Blocked]);
    blocked.retain(|failure| !explained.contains(&failure.ids()));
    let too_large = of_kinds(&[Kind::LargeLost, Kind::LargeRefused]);
    let found = [peers(&not_peers), traffic(facts, &blocked), mtu(&overlays, &too_large)];
    found.into_iter().flatten().collect()
}

fn peers(failures: &[&Failure<'_>]) -> Option<Finding> {
    let what = format!(
        "tasks cannot reach each other over overlay networks, because the engines are not peers: {}",
        pairs(failures)?
    );
    let advice = format!("Open port {GOSSIP_PORT} for TCP and UDP between these machines.");
    let last_resort =
        "If it is open, restart Docker on the one that is cut off. Its containers restart too:";
    let title = title!("the engine is cut off from overlay networks");
    Some(
        Finding::new(Id::OverlayPeers, severity(failures), title, what)
            .advice(Risk::None, advice)
            .advice(Risk::StopsTasks, last_resort)
            .actions([Action::run(Risk::StopsTasks, ["systemctl", "restart", "docker"])])
            .objects(nodes(failures)),
    )
}

fn traffic(facts: &Facts<'_>, failures: &[&Failure<'_>]) -> Option<Finding> {
    let pairs = pairs(failures)?;
    let (networks, advice) = if failures.iter().all(|failure| failure.overlay.is_encrypted()) {
        ("encrypted overlay networks", esp_advice(failures))
    } else {
        let port = facts.cluster().map(|cluster| cluster.vxlanudp_port).filter(|port| *port > 0);
        let port = port.unwrap_or(DEFAULT_DATA_PATH_PORT);
        let advice = format!("Open UDP port {port} between these machines, in both directions.");
        ("overlay networks", advice)
    };
    let what = format!("no packet passes through {networks} between {pairs}");
    let title = title!("overlay traffic is blocked");
    Some(
        Finding::new(Id::OverlayTraffic, severity(failures), title, what)
            .advice(Risk::None, advice)
            .objects(nodes(failures)),
    )
}

/// Names the likely cause of failures that affect only encrypted networks.
fn esp_advice(failures: &[&Failure<'_>]) -> String {
    let mixed = failures.iter().filter(|failure| {
        let [one, other] = failure.nodes;
        has_incompatible_esp(one) != has_incompatible_esp(other)
    });
    let nodes = mixed.flat_map(|failure| failure.nodes).filter(|node| has_incompatible_esp(node));
    let hostnames = names::hostnames(nodes);
    if !hostnames.is_empty() {
        return format!(
            "The Docker Engine of {} passes no encrypted traffic to other versions. Upgrade it to \
             29.2.1 or later.",
            shortened(&hostnames)
        );
    }

    "Allow IP protocol 50 (ESP) between these machines, in both directions. It also needs the \
     kernel's module esp4, and does not pass NAT; use a VPN then."
        .to_owned()
}

/// Whether the engine exchanges encrypted traffic only with others of these releases. The release
/// notes of Engine 29.2.1 list them.
fn has_incompatible_esp(node: &Node) -> bool {
    engine_release(node).is_some_and(|release| {
        ((29, 0, 0)..=(29, 2, 0)).contains(&release)
            || matches!(release, (28, 2, 2) | (25, 0, 13 | 14))
    })
}

fn mtu(overlays: &[Overlay<'_>], failures: &[&Failure<'_>]) -> Option<Finding> {
    let path_mtu = |failure: &&Failure<'_>| {
        failure.reported.packet_bytes_max.saturating_add(failure.overlay.header_bytes())
    };
    let mtu = failures.iter().map(path_mtu).min()?;
    // Whoever has set the option knows the path. An unused ingress network then does no harm.
    let is_known = overlays.iter().any(|overlay| overlay.mtu() <= mtu);
    let affected = overlays.iter().filter(|overlay| {
        (overlay.has_tasks() || !is_known) && failures.iter().any(|one| one.applies_to(overlay))
    });
    let affected: Vec<&Overlay<'_>> = affected.collect();
    if affected.is_empty() {
        return None;
    }
    let names: Vec<&str> = affected.iter().map(|overlay| overlay.name()).collect();
    let what = format!(
        "the path between {} has an MTU of {mtu}, so large answers can hang in these overlay \
         networks: {}",
        pairs(failures)?,
        shortened(&names)
    );
    let mut advice = format!(
        "Create overlay networks with '--opt {MTU_OPTION}={mtu}' (driver_opts in a Compose file), \
         and move the services to them. An existing network cannot be changed."
    );
    if affected.iter().any(|overlay| is_ingress(overlay.network)) {
        advice.push_str(" Published ports need a new ingress network with the same option.");
    }
    // Some connections adapt to an ICMP error.
    let is_lost = failures.iter().any(|failure| failure.reported.kind() == Kind::LargeLost);
    let is_used = affected.iter().any(|overlay| overlay.has_tasks());
    let severity = if is_lost && is_used { Severity::Problem } else { Severity::Warning };
    let title = title!("large packets do not pass overlay networks");
    Some(
        Finding::new(Id::OverlayMtu, severity, title, what)
            .advice(Risk::None, advice)
            .objects(nodes(failures)),
    )
}

impl<'a> Failure<'a> {
    fn ids(&self) -> [&'a str; 2] {
        self.nodes.map(|node| node.id.as_str())
    }

    /// Returns whether the failure also affects `overlay`, because that network has the same packet
    /// format and includes the same nodes.
    fn applies_to(&self, overlay: &Overlay<'_>) -> bool {
        overlay.packet_format() == self.overlay.packet_format()
            && self.ids().iter().all(|id| overlay.member(id).is_some())
    }
}

/// Rates failed probes as a problem only if a network has tasks. The ingress network is probed even
/// while no service uses it.
fn severity(failures: &[&Failure<'_>]) -> Severity {
    let is_used = failures.iter().any(|failure| failure.overlay.has_tasks());
    if is_used { Severity::Problem } else { Severity::Warning }
}

/// Such as "m1 and m3, m2 and m3". `None` without failures.
fn pairs(failures: &[&Failure<'_>]) -> Option<String> {
    let text = |failure: &&Failure<'_>| {
        let mut names = failure.nodes.map(names::hostname);
        names.sort_unstable();
        names.join(" and ")
    };
    let pairs = Vec::from_iter(failures.iter().map(text).collect::<BTreeSet<_>>());
    (!pairs.is_empty()).then(|| shortened(&pairs))
}

/// Returns the nodes of the failed probes. The node that is in the most pairs comes first, because
/// it is probably the cause.
fn nodes(failures: &[&Failure<'_>]) -> Vec<Object> {
    let pairs = BTreeMap::from_iter(failures.iter().map(|failure| (failure.ids(), failure.nodes)));
    let mut counts: BTreeMap<&str, (usize, &Node)> = BTreeMap::new();
    for node in pairs.into_values().flatten() {
        counts.entry(node.id.as_str()).or_insert((0, node)).0 += 1;
    }
    let mut counted = Vec::from_iter(counts.into_values());
    counted.sort_by_key(|(count, _)| Reverse(*count));
    counted.into_iter().map(|(_, node)| objects::node(node)).collect()
}
