//! The ports of the managers, tried from each to each other one.

use skep_diagnosis::{Action, Finding, Id, Object, ObjectKind, Risk, Severity, title};
use skep_objects::node::has_no_engine;
use skep_proto::{
    pairing::partner_id,
    skep::{DiagnosisConnection, DiagnosisManager, GossipPort},
    swarmkit::Node,
};

use super::{Facts, addresses, name, objects, pairs::has_stopped_engine};

/// A port that cannot be reached from one manager, while the target answers another.
pub fn ports(facts: &Facts<'_>) -> Vec<Finding> {
    let has_engines = facts.tables.is_some_and(|tables| {
        tables.all::<Node>().any(|node| !has_no_engine(node.description.as_ref()))
    });
    let is_stopped = |manager_id: &str| {
        let node = |id: &str| facts.tables?.get_text::<Node>(id);
        let engine = node(manager_id).and_then(|manager| node(partner_id(manager)?));
        engine.is_some_and(|engine| has_stopped_engine(facts, engine))
    };
    let mut found = Vec::new();
    let mut tried = 0;
    for (manager, report) in facts.reports() {
        for connection in &report.connections {
            let target = facts.managers.iter().find(|other| other.node_id == connection.node_id);
            // An unreachable manager, a lost address and a stopped engine have their own findings.
            // The gossip port matters only if there are engines.
            let is_lost = target.is_some_and(|other| {
                let is_silent = other.report.is_none() && !other.unsupported;
                is_silent || addresses::of_manager(facts, other).is_some()
            });
            if is_lost || connection.gossip && (!has_engines || is_stopped(&connection.node_id)) {
                continue;
            }
            tried += 1;
            if !connection.error.is_empty() {
                found.push(unreachable(manager, target, connection));
            }
        }
        if has_engines && report.gossip_port() == GossipPort::Other {
            let what = format!(
                "another program on {} uses TCP port 7946, which Docker Engines need to find each other",
                name(manager)
            );
            let who = Action::shell(Risk::None, "ss -ltnp 'sport = :7946'");
            let advice = "Stop it, or move the manager to another machine.";
            let title = title!("another program uses the gossip port");
            let finding = Finding::warning(Id::GossipPort, title, what).advice(Risk::None, advice);
            found.push(finding.actions([who]).objects([objects::manager(manager)]));
        }
    }
    if found.is_empty() && tried > 0 {
        found.push(Finding::fine(Id::Ports, "the managers reach each other's ports"));
    }
    found
}

fn unreachable(
    from: &DiagnosisManager,
    to: Option<&DiagnosisManager>,
    connection: &DiagnosisConnection,
) -> Finding {
    let DiagnosisConnection { node_id, addr, gossip, error } = connection;
    let target = Object::new(ObjectKind::Node, node_id, to.map_or("", |to| &to.hostname));
    let to = to.map_or(node_id.as_str(), name);
    let what = format!("{} cannot connect to {to} at {addr}: {error}", name(from));
    let (id, severity, title, advice) = if *gossip {
        (
            Id::GossipPort,
            Severity::Warning,
            title!("the gossip port is unreachable"),
            "Check that Docker runs there, and open TCP port 7946 between all nodes: Docker Engines find each other through it.",
        )
    } else {
        (
            Id::SwarmPort,
            Severity::Problem,
            title!("the swarm port is unreachable"),
            "Open this TCP port between all managers, and check the address that the manager advertises.",
        )
    };
    Finding::new(id, severity, title, what).advice(Risk::None, advice).objects([target])
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        pairing::{DAEMON_LABEL, ENGINE_LABEL, labels_mut},
        skep::NodeReport,
    };
    use skep_resource_usage::Reports;

    use super::{super::samples::*, *};

    fn tried(from: &mut DiagnosisManager, to: &str, gossip: bool, error: &str) {
        let connection = DiagnosisConnection {
            node_id: id(to),
            gossip,
            error: error.into(),
            ..Default::default()
        };
        report(from).connections.push(connection);
    }

    #[tokio::test]
    async fn a_closed_port_is_found_unless_its_manager_is_gone() {
        let mut managers = [manager("a"), manager("b"), silent_manager("gone")];
        tried(&mut managers[0], "b", false, "");
        tried(&mut managers[0], "b", true, "timed out");
        tried(&mut managers[0], "gone", false, "timed out");
        assert_eq!(brief(ports(&facts(&managers))), ["ports Fine"], "there are no engines");

        let (_store, view) = stored([engine("worker")]).await;
        let with_engines = |managers: &[DiagnosisManager]| {
            brief(ports(&Facts { tables: Some(&view), ..facts(managers) }))
        };
        assert_eq!(with_engines(&managers), ["gossip-port Warning"]);
        tried(&mut managers[1], "a", false, "connection refused");
        assert_eq!(with_engines(&managers), ["gossip-port Warning", "swarm-port Problem"]);
    }

    #[tokio::test]
    async fn a_stopped_engine_is_not_taken_for_a_closed_port() {
        let mut managers = [manager("a"), manager("b")];
        tried(&mut managers[0], "b", true, "connection refused");
        let (mut daemon, mut partner) = (engine("b"), engine("partner"));
        labels_mut(&mut daemon).insert(ENGINE_LABEL.into(), id("partner"));
        labels_mut(&mut partner).insert(DAEMON_LABEL.into(), id("b"));
        let (_store, view) = stored([daemon, partner]).await;
        for (problem, findings) in [("", 1), ("its Docker Engine is stopped", 0)] {
            let reports = Reports::default();
            let report = NodeReport { problem: problem.into(), ..Default::default() };
            reports.put(id("b").into(), report);
            let samples = reports.samples();
            let all = Facts { tables: Some(&view), samples: Some(&samples), ..facts(&managers) };
            assert_eq!(ports(&all).len(), findings);
        }
    }
}
