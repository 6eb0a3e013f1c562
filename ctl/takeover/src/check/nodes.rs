//! Checks of the nodes: those that would miss the takeover, and engine versions that are untested
//! with Skep.

use std::ops::RangeInclusive;

use skep_ctl_base::objects::Stored as _;
use skep_diagnosis::{
    Action, Finding, Id, Risk, Severity,
    finding::{counted, shortened},
    title,
};
use skep_proto::swarmkit::{Node, node_status::State};

use super::objects;
use crate::inventory::{Inventory, engine_version, is_skep};

/// The oldest engine that joins Skep in its tests.
const OLDEST_TRIED: [u32; 3] = [20, 10, 0];
/// The engine versions that, as leaders, corrupt a snapshot of more than 4 MiB when they send it,
/// or crash.
const SNAPSHOT_CRASH: RangeInclusive<[u32; 3]> = [29, 1, 0]..=[29, 4, 3];

fn names(nodes: &[&Node]) -> String {
    let names: Vec<&str> = nodes.iter().map(|node| node.name()).collect();
    shortened(&names)
}

/// A node learns the managers' addresses during its session. If it returns after all managers that
/// it knows were demoted, it cannot reconnect.
pub fn down(inventory: &Inventory) -> Vec<Finding> {
    let is_down = |node: &&Node| {
        node.status.as_ref().is_none_or(|status| status.state() != State::Ready)
            // Managers that are lost are a finding of their own.
            && node.manager_status.is_none()
    };
    let down: Vec<&Node> = inventory.nodes.iter().filter(is_down).collect();
    if down.is_empty() {
        return Vec::new();
    }
    let what = format!(
        "{} not ready, and would not learn the addresses of the new managers: {}",
        if down.len() == 1 { "1 node is".to_owned() } else { format!("{} nodes are", down.len()) },
        names(&down),
    );
    let advice =
        "Start them before the last stock manager is demoted, or remove them and join them again.";
    let remove = down
        .iter()
        .map(|node| Action::run(Risk::StopsTasks, [inventory.program, "node", "rm", &node.id]));
    vec![
        Finding::warning(Id::NodeDown, title!("a node is not ready"), what)
            .advice(Risk::StopsTasks, advice)
            .actions(remove)
            .objects(objects::nodes(&down)),
    ]
}

/// Reports engines older than those that Skep is tested with.
pub fn engine_versions(inventory: &Inventory) -> Vec<Finding> {
    const ID: Id = Id::EngineVersion;
    let (mut old, mut unknown) = (Vec::new(), Vec::new());
    for node in inventory.nodes.iter().filter(|node| !is_skep(node)) {
        match version(engine_version(node)) {
            Some(version) if version < OLDEST_TRIED => old.push(node),
            Some(_) => {}
            None => unknown.push(node),
        }
    }

    let finding = |nodes: &[&Node], severity, title, what: &str, advice: &str| {
        let what = format!("{} {what}: {}", counted(nodes.len(), "node"), names(nodes));
        let finding = Finding::new(ID, severity, title, what).advice(Risk::StopsTasks, advice);
        (!nodes.is_empty()).then(|| finding.objects(objects::nodes(nodes)))
    };
    let old = finding(
        &old,
        Severity::Warning,
        title!("the Docker Engine is too old"),
        "with a Docker Engine older than 20.10, which is not tested with Skep",
        "Upgrade these engines first.",
    );
    let unknown = finding(
        &unknown,
        Severity::Unchecked,
        title!("the version of the Docker Engine is unknown"),
        "with an unknown Docker Engine version",
        "Make sure that these engines have version 20.10 or later: docker version",
    );

    old.into_iter().chain(unknown).collect()
}

/// Managers that can crash when they send the swarm's state to a new manager.
pub fn snapshot_crash(inventory: &Inventory) -> Vec<Finding> {
    let is_affected = |node: &&Node| {
        version(engine_version(node)).is_some_and(|release| SNAPSHOT_CRASH.contains(&release))
    };
    let managers: Vec<&Node> = inventory.stock_managers().filter(is_affected).collect();
    if managers.is_empty() {
        return Vec::new();
    }
    let what = format!(
        "a leader with Docker Engine 29.1.0 to 29.4.3 can crash when a manager joins, if its \
         snapshot has more than 4 MiB: {}",
        names(&managers)
    );
    let advice = "Upgrade these engines first, unless the snapshots there are smaller:";
    let title = title!("the engine can crash when a manager joins");
    vec![
        Finding::warning(Id::SnapshotCrash, title, what)
            .advice(Risk::StopsTasks, advice)
            .actions([Action::run(
                Risk::None,
                ["ls", "-lh", "/var/lib/docker/swarm/raft/snap-v3-encrypted"],
            )])
            .objects(objects::nodes(&managers)),
    ]
}

/// Parses a version such as `20.10.24+dfsg1`.
fn version(text: &str) -> Option<[u32; 3]> {
    let mut numbers = text.split(['.', '+', '-']).map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next().flatten().unwrap_or(0)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::samples::{Sample, brief};

    #[test]
    fn nodes_that_would_miss_the_new_managers_are_found() {
        let down_node = |node: &mut Node| node.status.as_mut().unwrap().set_state(State::Down);
        let sample = Sample::default().manager("m1").worker("w1");
        assert!(down(&sample.0).is_empty());
        let sample = sample.worker("w2").last_node(down_node).manager("m2").last_node(down_node);
        let found = down(&sample.inventory());
        assert_eq!(brief(&found), ["node-down Warning: id-w2"]);
        assert_eq!(found[0].command_lines(), ["docker node rm id-w2"]);
    }

    #[test]
    fn old_and_unreadable_engines_are_told_apart() {
        let table = [
            ("20.10.24+dfsg1", None),
            ("29.0.0-rc.1", None),
            ("19.03.15", Some("engine-version Warning: id-w1")),
            ("1.13.1", Some("engine-version Warning: id-w1")),
            ("dev", Some("engine-version Unchecked: id-w1")),
            ("", Some("engine-version Unchecked: id-w1")),
            ("skep-0.1.0", None),
        ];
        for (version, expected) in table {
            let inventory = Sample::default().worker("w1").engine_version(version).inventory();
            let found = brief(&engine_versions(&inventory));
            assert_eq!(found.first().map(String::as_str), expected, "{version}");
        }
    }

    #[test]
    fn managers_that_can_crash_on_a_snapshot_are_named() {
        for (version, count) in [("29.0.4", 0), ("29.1.0", 1), ("29.4.3+dfsg1", 1), ("29.5.0", 0)] {
            let sample = Sample::default().worker("w1").engine_version("29.2.1");
            let inventory = sample.manager("m1").engine_version(version).inventory();
            assert_eq!(snapshot_crash(&inventory).len(), count, "{version}");
        }
    }
}
