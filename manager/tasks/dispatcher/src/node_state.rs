//! Changes of node objects by the dispatcher. Pure.

use skep_objects::task::is_on_worker;
use skep_proto::{
    lost_nodes::held_message,
    swarmkit::{Node, NodeDescription, NodeStatus, Task, TaskState, node_status::State},
};

use super::brake::Hold;

/// Text of the status after a change of leader (SwarmKit's words, as are the following).
pub const LEADER_CHANGED: &str =
    "Node moved to \"unknown\" state due to leadership change in cluster";
/// Status of a node whose heartbeats stopped.
pub const HEARTBEAT_FAILURE: &str = "heartbeat failure";
/// Status of a node that did not register with the new leader.
pub const HEARTBEAT_FAILURE_UNKNOWN: &str = "heartbeat failure for node in \"unknown\" state";

/// An event of a node.
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all are the large one, and few wait at a time"
)]
#[derive(Clone, Debug, PartialEq)]
pub enum NodeChange {
    /// The node registered, or changed its description.
    Ready {
        /// The new description; `None` keeps the stored one.
        description: Option<NodeDescription>,
        /// The node's IP address. If empty, the stored address is kept.
        addr: String,
    },
    /// The node has not registered with this leader yet.
    Unknown,
    /// The node is silent, but is not declared down yet, for this reason.
    Held(Hold),
    /// The node is down, for this reason.
    Down(&'static str),
}

/// Returns the node with `change` applied, or `None` if that changes nothing.
pub fn changed(node: &Node, change: &NodeChange) -> Option<Node> {
    let old = node.status.clone().unwrap_or_default();
    let status = match change {
        NodeChange::Ready { addr, .. } => {
            let addr = if addr.is_empty() { old.addr.clone() } else { addr.clone() };
            NodeStatus { state: State::Ready.into(), message: String::new(), addr }
        }
        // Down takes precedence over unknown.
        NodeChange::Unknown if old.state() == State::Down => return None,
        NodeChange::Unknown => with_state(&old, State::Unknown, LEADER_CHANGED),
        NodeChange::Held(_) if old.state() == State::Down => return None,
        NodeChange::Held(hold) => with_state(&old, State::Unknown, &held_message(hold)),
        NodeChange::Down(_) if old.state() == State::Down => return None,
        NodeChange::Down(reason) => with_state(&old, State::Down, reason),
    };
    let description = match change {
        NodeChange::Ready { description: Some(new), .. } => Some(new.clone()),
        _ => node.description.clone(),
    };
    if Some(&status) == node.status.as_ref() && description == node.description {
        return None;
    }
    Some(Node { status: Some(status), description, ..node.clone() })
}

/// Returns the task marked as orphaned, for when its node has been down for too long. Returns
/// `None` if the task is not on a worker.
pub fn orphaned(task: &Task) -> Option<Task> {
    is_on_worker(task).then(|| {
        let mut orphaned = task.clone();
        orphaned.status.get_or_insert_default().state = TaskState::Orphaned.into();
        skep_objects::task::task_end::record(task, &mut orphaned, true);
        orphaned
    })
}

fn with_state(old: &NodeStatus, state: State, message: &str) -> NodeStatus {
    NodeStatus { state: state.into(), message: message.to_owned(), addr: old.addr.clone() }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::TaskStatus;

    use super::*;
    use crate::brake::NodeCounts;

    fn node(state: State, message: &str, addr: &str) -> Node {
        let status = NodeStatus { state: state.into(), message: message.into(), addr: addr.into() };
        let hostname = "old".into();
        let description = Some(NodeDescription { hostname, ..Default::default() });
        Node { id: "n".into(), status: Some(status), description, ..Default::default() }
    }

    fn ready(hostname: Option<&str>, addr: &str) -> NodeChange {
        let description =
            hostname.map(|h| NodeDescription { hostname: h.into(), ..Default::default() });
        NodeChange::Ready { description, addr: addr.into() }
    }

    /// "STATE message @addr hostname", or "-" for no change.
    fn after(node: &Node, change: NodeChange) -> String {
        match changed(node, &change) {
            None => "-".into(),
            Some(node) => {
                let status = node.status.unwrap();
                let hostname = node.description.unwrap_or_default().hostname;
                format!(
                    "{} {} @{} {hostname}",
                    status.state().as_str_name(),
                    status.message,
                    status.addr
                )
            }
        }
    }

    #[test]
    fn each_change_gives_the_expected_node_status() {
        use State::{Disconnected, Down, Ready, Unknown};
        let table = [
            (node(Unknown, "new", ""), ready(Some("h"), "10.0.0.1"), "READY  @10.0.0.1 h"),
            (node(Down, HEARTBEAT_FAILURE, "10.0.0.9"), ready(None, ""), "READY  @10.0.0.9 old"),
            (node(Ready, "", "10.0.0.1"), ready(Some("old"), "10.0.0.1"), "-"),
            (node(Ready, "", "10.0.0.1"), ready(Some("new"), "10.0.0.1"), "READY  @10.0.0.1 new"),
            (
                node(Ready, "", "a"),
                NodeChange::Unknown,
                "UNKNOWN Node moved to \"unknown\" state due to leadership change in cluster @a old",
            ),
            (node(Unknown, LEADER_CHANGED, "a"), NodeChange::Unknown, "-"),
            (node(Down, HEARTBEAT_FAILURE, "a"), NodeChange::Unknown, "-"),
            (
                node(Ready, "", "a"),
                NodeChange::Held(Hold::All(NodeCounts { nodes: 9, silent: 9, returned: 0 })),
                "UNKNOWN heartbeat failure: all 9 nodes fell silent together, so their tasks stay @a old",
            ),
            (
                node(Ready, "", "a"),
                NodeChange::Down(HEARTBEAT_FAILURE),
                "DOWN heartbeat failure @a old",
            ),
            (node(Down, "first reason", "a"), NodeChange::Down(HEARTBEAT_FAILURE), "-"),
            (
                node(Unknown, LEADER_CHANGED, "a"),
                NodeChange::Down(HEARTBEAT_FAILURE_UNKNOWN),
                "DOWN heartbeat failure for node in \"unknown\" state @a old",
            ),
            (
                node(Disconnected, "node is currently trying to find new manager", "a"),
                ready(None, "b"),
                "READY  @b old",
            ),
        ];
        for (node, change, expected) in table {
            assert_eq!(after(&node, change.clone()), expected, "{:?} {change:?}", node.status);
        }
    }

    #[test]
    fn only_tasks_that_may_be_running_are_orphaned() {
        use TaskState::*;
        for (state, expected) in [
            (New, false),
            (Pending, false),
            (Assigned, true),
            (Starting, true),
            (Running, true),
            (Complete, false),
            (Failed, false),
            (Orphaned, false),
        ] {
            let status = TaskStatus { state: state.into(), ..Default::default() };
            let task = Task { status: Some(status), ..Default::default() };
            let given_up = orphaned(&task);
            assert_eq!(given_up.is_some(), expected, "{state:?}");
            assert!(given_up.is_none_or(|t| t.status.unwrap().state() == Orphaned));
        }
    }
}
