//! Nodes that are lost, and those that are held although they are silent.

use std::collections::BTreeSet;

use skep_diagnosis::{
    Action, ActionKind, Finding, Id, Risk, Severity,
    finding::{counted, shortened},
    title,
};
use skep_objects::{
    names,
    node::{is_drained, machines},
};
use skep_proto::{
    lost_nodes::held_reason,
    swarmkit::{Node, node_spec::Availability, node_status::State},
};
use skep_records::{ReadResult as _, reboots};

use super::{
    Facts, actions, addresses, objects,
    pairs::{has_frozen_engine, has_stopped_engine},
};

/// All nodes that are not ready. Managers that do not answer, and machines that have lost their
/// address, are findings of their own.
pub fn nodes(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let managers: BTreeSet<&str> = facts.managers.iter().map(|m| m.node_id.as_str()).collect();

    let (frozen, others): (Vec<&Node>, Vec<&Node>) =
        machines(tables).partition(|node| has_frozen_engine(facts, node));
    let lost =
        others.into_iter().filter(|node| !node.is_ready() && !managers.contains(node.id.as_str()));
    let (moved, lost): (Vec<&Node>, Vec<&Node>) =
        lost.partition(|node| addresses::of_node(facts, node).is_some());
    let (held, down): (Vec<&Node>, Vec<&Node>) =
        lost.into_iter().partition(|node| held_reason(node).is_some());
    let mut found = Vec::from_iter(frozen_engines(facts, &frozen));
    if let Some(reason) = held.first().and_then(|node| held_reason(node)) {
        let what = format!(
            "{} silent but not marked as down, so their tasks are not replaced ({reason}): {}",
            are(held.len()),
            shown(&held)
        );
        let advice = "Check the network and the machines.";
        let last_resort = "If they are lost for good, replace their tasks now:";
        let replace = Action::skep(
            Risk::StopsTasks,
            ActionKind::ReplaceLostTasks,
            ["swarm", "update", "--lost-nodes-at-once", "100%"],
        );
        let title = title!("the tasks of silent nodes are not replaced");
        found.push(
            Finding::problem(Id::NodesHeld, title, what)
                .advice(Risk::None, advice)
                .advice(Risk::StopsTasks, last_resort)
                .actions([replace])
                .objects(objects::nodes(&held)),
        );
    }
    let (stopped, down): (Vec<&Node>, Vec<&Node>) =
        down.into_iter().partition(|node| has_stopped_engine(facts, node));
    if !stopped.is_empty() {
        let what = format!("skepd runs, but the Docker Engine is stopped on {}", shown(&stopped));
        let advice = "Start it there. If it runs and does not answer, see 'journalctl -u docker':";
        let title = title!("the Docker Engine is stopped");
        found.push(
            Finding::new(Id::EngineStopped, severity(facts, &stopped), title, what)
                .advice(Risk::None, advice)
                .actions([Action::run(Risk::None, ["systemctl", "start", "docker"])])
                .objects(objects::nodes(&stopped)),
        );
    }
    let (disconnected, down): (Vec<&Node>, Vec<&Node>) = down.into_iter().partition(|node| {
        addresses::manager_on(facts, node).is_some_and(|manager| manager.report.is_some())
    });
    found.extend(disconnected_engines(facts, &disconnected));
    if let Some(finding) = addresses::left_behind(facts, &down) {
        found.push(finding);
    } else if !down.is_empty() {
        let what = format!("{} not ready: {}", are(down.len()), shown(&down));
        let (start, removal) = if down.len() == 1 {
            ("Start it.", "If it is gone for good, remove it:")
        } else {
            ("Start them.", "If they are gone for good, remove them:")
        };
        let title = if down.len() == 1 {
            title!("the node is not ready")
        } else {
            title!("nodes are not ready")
        };
        let remove = down.iter().copied().map(actions::remove_node);
        found.push(
            Finding::new(Id::NodeDown, severity(facts, &down), title, what)
                .advice(Risk::None, start)
                .advice(Risk::StopsTasks, removal)
                .actions(remove)
                .objects(objects::nodes(&down)),
        );
    }
    if found.is_empty() && moved.is_empty() {
        let what = format!("{} ready", are(machines(tables).count()));
        found.push(Finding::fine(Id::Nodes, what));
    }
    found
}

/// Reports nodes whose Docker Engine is not connected. The managers on these machines answer, so
/// none of the machines is gone.
fn disconnected_engines(facts: &Facts<'_>, nodes: &[&Node]) -> Option<Finding> {
    if nodes.is_empty() {
        return None;
    }
    let what = format!("skepd runs, but the Docker Engine is not connected on {}", shown(nodes));
    let advice = "See 'skep status' and 'journalctl -u docker' there.";
    let title = title!("the node is not ready");
    let finding =
        Finding::new(Id::NodeDown, severity(facts, nodes), title, what).advice(Risk::None, advice);
    Some(finding.objects(objects::nodes(nodes)))
}

fn frozen_engines(facts: &Facts<'_>, frozen: &[&Node]) -> Option<Finding> {
    if frozen.is_empty() {
        return None;
    }
    let what =
        format!("the machine runs, but the Docker Engine does not answer on {}", shown(frozen));
    let advice = "It is frozen, overloaded or still starting: see 'journalctl -u docker' there.";
    let last_resort = "If that lasts, restart it. Its containers restart too:";
    let title = title!("the Docker Engine is frozen");
    Some(
        Finding::new(Id::EngineFrozen, severity(facts, frozen), title, what)
            .advice(Risk::None, advice)
            .advice(Risk::StopsTasks, last_resort)
            .actions([Action::run(Risk::StopsTasks, ["systemctl", "restart", "docker"])])
            .objects(objects::nodes(frozen)),
    )
}

/// A drained node is down for maintenance, and one that is unknown is probably about to register.
/// The drain of a shutdown counts only for the time that a reboot takes.
fn severity(facts: &Facts<'_>, down: &[&Node]) -> Severity {
    let is_overdue = |node: &Node| {
        let stop = facts
            .tables
            .and_then(|tables| reboots::open_stop(tables, &node.id).unreadable_as_absent());
        stop.is_some_and(|stop| {
            stop.availability != Availability::Drain as i32
                && !reboots::is_on_time(&stop, skep_https::seconds(facts.now))
        })
    };
    let is_expected = |node: &&Node| {
        is_drained(node) && !is_overdue(node)
            || node.status.as_ref().is_none_or(|status| status.state() == State::Unknown)
    };
    if down.iter().all(is_expected) { Severity::Warning } else { Severity::Problem }
}

fn are(count: usize) -> String {
    format!("{} {}", counted(count, "node"), if count == 1 { "is" } else { "are" })
}

pub(super) fn shown(nodes: &[&Node]) -> String {
    let name = |node: &&Node| match names::hostname(node) {
        "" => node.id.clone(),
        name => name.to_owned(),
    };
    shortened(&nodes.iter().map(name).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use skep_proto::{lost_nodes::held_message, skep::NodeReport, swarmkit::NodeStatus};
    use skep_resource_usage::Reports;

    use super::{super::samples::*, *};

    #[tokio::test]
    async fn lost_nodes_are_told_from_held_ones() {
        let of = |name: &str, state: State, message: String| Node {
            status: Some(NodeStatus { state: state.into(), message, ..Default::default() }),
            ..engine(name)
        };
        let (_store, view) = stored([
            of("ready", State::Ready, String::new()),
            of("down", State::Down, String::new()),
            of("held", State::Unknown, held_message("many are silent")),
            of("a", State::Down, String::new()),
        ])
        .await;
        let managers = [manager("a")];
        let found = nodes(&Facts { tables: Some(&view), ..facts(&managers) });
        assert_eq!(found[0].command_lines(), ["skep swarm update --lost-nodes-at-once '100%'"]);
        assert_eq!(
            with_objects(found),
            ["nodes-held Problem: id-held", "node-down Problem: id-down"]
        );
    }

    #[tokio::test]
    async fn a_frozen_engine_is_told_from_a_stopped_or_slow_one() {
        for (state, engine_silent_seconds, expected) in [
            (State::Down, 10, "engine-frozen Problem"),
            (State::Down, 0, "engine-stopped Problem"),
            (State::Ready, 25, "nodes Fine"),
            (State::Ready, 60, "engine-frozen Problem"),
        ] {
            let status = Some(NodeStatus { state: state.into(), ..Default::default() });
            let (_store, view) = stored([Node { status, ..engine("n1") }]).await;
            let (reports, problem) = (Reports::default(), "no answer".to_owned());
            let report = NodeReport { problem, engine_silent_seconds, ..Default::default() };
            reports.put(id("n1").into(), report);
            let samples = reports.samples();
            let all = Facts { tables: Some(&view), samples: Some(&samples), ..facts(&[]) };
            assert_eq!(brief(nodes(&all)), [expected]);
        }
    }
}
