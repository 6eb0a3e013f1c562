//! Placement rules for a single node: constraints, availability, platforms, plugins and resources.
//!
//! Pure. The scheduler applies them to the whole cluster. The orchestrator, the constraint
//! enforcer and the validation of specs use the same rules, so that all agree.

mod generic;
mod platform;
mod reservation;

use skep_proto::swarmkit::{Node, node_spec};

pub use generic::{GenericPool, Shortage};
pub use platform::platform_matches;
pub use reservation::Reservation;
pub use skep_objects::node::constraint::{
    Constraint, ConstraintError, Constraints, ENGINE_LABELS, NODE_LABELS, Operator, label,
};

/// Whether the node accepts new tasks: it is READY and ACTIVE, and can run them.
pub fn node_accepts_tasks(node: &Node) -> bool {
    node.is_ready() && is_active(node) && can_run_tasks(node)
}

/// Whether the node may attach a plain container to a network. Its availability does not count:
/// such a container cannot move, and the node of a rebooting machine is drained until its engine
/// has started its containers.
pub(crate) fn node_accepts_attachments(node: &Node) -> bool {
    node.is_ready() && can_run_tasks(node)
}

/// Whether the node can run tasks at all: the node of a Skep manager cannot, whatever its
/// availability.
pub fn can_run_tasks(node: &Node) -> bool {
    skep_objects::node::runs_tasks(node, node.description.as_ref())
}

/// Whether the node's availability lets tasks in. A node without a spec is as one with an empty
/// one: active.
pub fn is_active(node: &Node) -> bool {
    let availability = node.spec.as_ref().map_or(0, |spec| spec.availability);
    availability == i32::from(node_spec::Availability::Active)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{NodeSpec, NodeStatus, node_status};

    use super::*;

    #[test]
    fn only_nodes_that_are_up_and_active_take_tasks() {
        use node_spec::Availability::{Active, Drain, Pause};
        use node_status::State::{Disconnected, Down, Ready, Unknown};
        for (state, availability, expected) in [
            (Some(Ready), Some(Active), true),
            (Some(Ready), None, true),
            (Some(Ready), Some(Pause), false),
            (Some(Ready), Some(Drain), false),
            (Some(Down), Some(Active), false),
            (Some(Unknown), Some(Active), false),
            (Some(Disconnected), Some(Active), false),
            (None, Some(Active), false),
        ] {
            let node = Node {
                status: state.map(|s| NodeStatus { state: s.into(), ..Default::default() }),
                spec: availability
                    .map(|a| NodeSpec { availability: a.into(), ..Default::default() }),
                ..Default::default()
            };
            assert_eq!(node_accepts_tasks(&node), expected, "{state:?} {availability:?}");
        }
    }
}
