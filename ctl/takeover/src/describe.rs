//! Steps in the operator's words.

use skep_ctl_base::errors::one_line;

use crate::{
    observe::{Kind, SwarmView},
    plan::{Direction, Step, WaitCondition},
};

/// Describes a step in the imperative, such as "make m1 the leader".
pub fn action(step: &Step, view: &SwarmView) -> String {
    let name = |id: &str| name(id, view);
    match step {
        Step::Join => "join the swarm with this skepd, as a drained manager".into(),
        Step::Lead(id) => format!("make {} the leader", name(id)),
        Step::Promote(id) => format!("promote {} to a manager", name(id)),
        Step::Demote(id) => format!("demote {} to a worker", name(id)),
        Step::SetTiming { fast: true } => {
            "switch the raft group to fast timing, for a failover within 2 seconds".into()
        }
        Step::SetTiming { fast: false } => {
            "switch the raft group to SwarmKit's timing, for stock managers".into()
        }
        Step::Remove(id) => format!("remove the node {}, a former Skep manager", name(id)),
        Step::Unpair(id) => format!("remove Skep's labels from {}", name(id)),
        Step::Leave => "leave the swarm with this skepd".into(),
        Step::Await(condition) => format!("wait {}", waiting(condition, view)),
        Step::Done => "nothing".into(),
    }
}

/// Describes a wait condition: "for m1 to …".
pub fn waiting(condition: &WaitCondition, view: &SwarmView) -> String {
    let name = |id: &str| name(id, view);
    match condition {
        WaitCondition::OwnPromotion => "for the promotion of this node on a manager".into(),
        WaitCondition::Constraints => "for the leader to restore the role constraints".into(),
        WaitCondition::Report(id) => format!("for {} to report its engine version", name(id)),
        WaitCondition::Managers { have, want } => {
            format!("for {want} reachable Skep managers ({have} now)")
        }
        WaitCondition::Member(id) => {
            format!("for the manager {} to be reachable and up to date", name(id))
        }
        WaitCondition::Worker(id) => {
            format!("for {} to leave the raft group and become a ready worker", name(id))
        }
        WaitCondition::Quorum(id) => {
            format!("for more reachable managers: without {} the quorum would be lost", name(id))
        }
    }
}

/// Returns the warning to show before a step, if it has one.
pub fn caution(step: &Step, view: &SwarmView, direction: Direction) -> Option<&'static str> {
    let last = view.managers(Kind::Stock).count() == 1;
    match step {
        Step::Demote(_) if direction == Direction::Takeover && last => Some(
            "This is the last stock manager. After this step only the Skep managers have the state of the swarm: back it up \
             with 'skep backup create'. You can still revert with 'skep takeover undo'.",
        ),
        Step::Leave => Some("After this step this skepd no longer has the state of the swarm."),
        _ => None,
    }
}

/// Describes the fault tolerance of a swarm with this number of managers.
pub fn quorum(managers: usize) -> String {
    let spare = managers.saturating_sub(1) / 2;
    match managers {
        0 | 1 => "1 manager: no fault tolerance. Use 3 managers in production.".into(),
        n if n % 2 == 0 => format!(
            "{n} managers: {spare} may fail, as with {}. An even number adds no fault tolerance: use {}.",
            n - 1,
            n + 1
        ),
        n => format!("{n} managers: {spare} may fail."),
    }
}

fn name(id: &str, view: &SwarmView) -> String {
    let Some(node) = view.node(id).filter(|node| !node.name.is_empty()) else {
        return one_line(id);
    };
    let is_shared = view.nodes.iter().any(|other| other.name == node.name && other.id != id);
    match (is_shared, node.kind) {
        (true, Kind::Skep) => format!("{} (skepd)", one_line(&node.name)),
        (true, Kind::Stock) => format!("{} (Docker Engine)", one_line(&node.name)),
        _ => one_line(&node.name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quorum_is_explained() {
        let table = [
            (1, "1 manager: no fault tolerance."),
            (2, "2 managers: 0 may fail, as with 1."),
            (3, "3 managers: 1 may fail."),
            (4, "4 managers: 1 may fail, as with 3."),
            (5, "5 managers: 2 may fail."),
        ];
        for (managers, expected) in table {
            assert!(quorum(managers).starts_with(expected), "{}", quorum(managers));
        }
    }
}
