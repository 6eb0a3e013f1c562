//! Machines that have lost their address, and nodes that do not know the managers' new ones.

use skep_diagnosis::{Action, Finding, Id, Object, Risk, addresses as rule, title};
use skep_objects::node::machines;
use skep_proto::{
    pairing::partner_id,
    skep::{DiagnosisManager, LostAddress},
    swarmkit::Node,
};

use super::{Facts, LISTED_MAX, name, nodes::shown, objects};

/// A finding for each machine that no longer has the address that it advertises.
pub fn lost(facts: &Facts<'_>) -> Vec<Finding> {
    let of_managers = facts.managers.iter().filter_map(|manager| {
        Some(finding(name(manager), objects::manager(manager), of_manager(facts, manager)?))
    });
    let workers = facts.tables.into_iter().flat_map(machines);
    let of_workers = workers.filter(|node| manager_on(facts, node).is_none()).filter_map(|node| {
        Some(finding(&shown(&[node]), objects::node(node), of_node(facts, node)?))
    });
    of_managers.chain(of_workers).take(LISTED_MAX).collect()
}

fn finding(name: &str, machine: Object, address: &LostAddress) -> Finding {
    let what = format!("{name} {}", rule::cause(address));
    let remedy = rule::remedy(address);
    let title = title!("the machine has lost its address");
    Finding { remedy, ..Finding::problem(Id::AddressLost, title, what) }.objects([machine])
}

/// Returns the address that a manager has lost. A manager that cannot be asked reports it like a
/// worker.
pub(super) fn of_manager<'a>(
    facts: &Facts<'a>,
    manager: &'a DiagnosisManager,
) -> Option<&'a LostAddress> {
    match &manager.report {
        Some(report) => report.lost_address.as_ref(),
        None => sampled(facts, facts.tables?.get_text::<Node>(&manager.node_id)?),
    }
}

/// Returns the address that the machine of this node has lost.
pub(super) fn of_node<'a>(facts: &Facts<'a>, node: &Node) -> Option<&'a LostAddress> {
    match manager_on(facts, node) {
        Some(manager) => of_manager(facts, manager),
        None => sampled(facts, node),
    }
}

fn sampled<'a>(facts: &Facts<'a>, node: &Node) -> Option<&'a LostAddress> {
    facts.samples?.of_node(node)?.lost_address.as_ref()
}

/// Finds the manager on the machine of this node.
pub(super) fn manager_on<'a>(facts: &Facts<'a>, node: &Node) -> Option<&'a DiagnosisManager> {
    let ids = [Some(node.id.as_str()), partner_id(node)];
    facts.managers.iter().find(|manager| ids.contains(&Some(manager.node_id.as_str())))
}

/// Explains nodes that are down, if no manager is at the address that they know.
pub(super) fn left_behind(facts: &Facts<'_>, down: &[&Node]) -> Option<Finding> {
    let first = facts.managers.first().filter(|_| !down.is_empty())?;
    let has_moved = |manager: &DiagnosisManager| {
        let is_new = manager.report.as_ref().is_some_and(|report| report.has_new_address);
        is_new || of_manager(facts, manager).is_some()
    };
    if !facts.managers.iter().all(has_moved) {
        return None;
    }
    let what = format!("not ready since the address of the manager has changed: {}", shown(down));
    let title = title!("nodes do not know the manager's new address");
    let finding = if of_manager(facts, first).is_some() {
        let advice = "Correct the address of the manager first, then run 'skep doctor' again.";
        Finding::problem(Id::AddressLost, title, what).advice(Risk::None, advice)
    } else {
        let advice = "Run this on each of them. It keeps all data, and restarts Docker there:";
        let words = ["skep", "swarm", "set-address", "--manager", &first.addr];
        Finding::problem(Id::AddressLost, title, what)
            .advice(Risk::StopsTasks, advice)
            .actions([Action::run(Risk::StopsTasks, words)])
    };
    Some(finding.objects(objects::nodes(down)))
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        pairing::{DAEMON_LABEL, ENGINE_LABEL, labels_mut},
        skep::NodeReport,
        swarmkit::{NodeStatus, node_status::State},
    };
    use skep_resource_usage::Reports;

    use super::*;
    use crate::{managers::unreachable, nodes::nodes, samples::*};

    fn address() -> LostAddress {
        LostAddress { lost: "192.0.2.1".into(), present: "192.0.2.9".into(), ..Default::default() }
    }

    fn down(name: &str) -> Node {
        let status = Some(NodeStatus { state: State::Down.into(), ..Default::default() });
        Node { status, ..engine(name) }
    }

    /// Builds the nodes of the manager `a` and of its engine, which is down.
    fn pair() -> [Node; 2] {
        let (mut daemon, mut engine) = (engine("a"), down("engine"));
        labels_mut(&mut daemon).insert(ENGINE_LABEL.into(), engine.id.clone());
        labels_mut(&mut engine).insert(DAEMON_LABEL.into(), daemon.id.clone());
        [daemon, engine]
    }

    /// Runs the checks about machines, and returns the commands that they offer.
    async fn commands(
        managers: &[DiagnosisManager],
        stored_nodes: impl IntoIterator<Item = Node>,
        reports: &Reports,
    ) -> Vec<String> {
        let (_store, view) = stored(stored_nodes).await;
        let samples = reports.samples();
        let facts = Facts { tables: Some(&view), samples: Some(&samples), ..facts(managers) };
        let found = [lost, unreachable, nodes].map(|check| check(&facts));
        found.iter().flatten().flat_map(Finding::command_lines).collect()
    }

    #[tokio::test]
    async fn a_lost_address_has_one_command() {
        let mut managers = [manager("a")];
        report(&mut managers[0]).lost_address = Some(address());
        let nodes = pair().into_iter().chain([down("worker")]);
        let offered = commands(&managers, nodes, &Reports::default()).await;
        assert_eq!(offered, ["skep swarm set-address 192.0.2.9"]);
    }

    #[tokio::test]
    async fn a_manager_that_cannot_be_asked_is_not_removed_for_its_lost_address() {
        let (managers, reports) = ([silent_manager("a"), manager("b")], Reports::default());
        let offered = commands(&managers, pair(), &reports).await;
        assert!(offered.contains(&"skep node rm --force id-engine".to_owned()), "{offered:?}");

        let report = NodeReport { lost_address: Some(address()), ..Default::default() };
        reports.put(id("a").into(), report);
        let offered = commands(&managers, pair(), &reports).await;
        assert_eq!(offered, ["skep swarm set-address 192.0.2.9"]);
    }

    #[tokio::test]
    async fn a_worker_can_put_only_an_ip_address_into_the_command() {
        for (present, count) in [("192.0.2.9", 1), ("--manager=example.org", 0)] {
            let reports = Reports::default();
            let lost_address = Some(LostAddress { present: present.into(), ..address() });
            reports.put(id("w").into(), NodeReport { lost_address, ..Default::default() });
            let offered = commands(&[manager("a")], [engine("w")], &reports).await;
            assert_eq!(offered.iter().filter(|line| line.contains("set-address")).count(), count);
        }
    }

    #[tokio::test]
    async fn workers_are_told_the_new_address_of_the_only_manager() {
        let mut managers = [manager("a")];
        report(&mut managers[0]).has_new_address = true;
        let offered = commands(&managers, [down("worker")], &Reports::default()).await;
        assert_eq!(offered, ["skep swarm set-address --manager a:2377"]);
    }

    #[tokio::test]
    async fn the_engine_of_a_manager_that_answers_is_not_removed() {
        assert_eq!(commands(&[manager("a")], pair(), &Reports::default()).await, [""; 0]);
    }
}
