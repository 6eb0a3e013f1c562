//! The order of listed tasks: what runs in a slot, and below it what ran there before.

use std::cmp::Reverse;

use skep_proto::swarmkit::Task;

/// Where a task stands: in the order of services, slots and nodes, the newest of each first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    slot: Slot,
    created: Reverse<(i64, i32)>,
    /// What still ought to run stands above what was told to end at the same instant.
    desired_state: i32,
    id: String,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Slot {
    service_name: String,
    service_id: String,
    number: u64,
    /// A task of a global service has no slot and is told from others by its node.
    node_id: String,
}

impl Position {
    pub fn of(task: Task, service_name: String) -> Position {
        let created = task.meta.and_then(|meta| meta.created_at).unwrap_or_default();
        let node_id = if task.slot == 0 { task.node_id } else { String::new() };
        Position {
            slot: Slot { service_name, service_id: task.service_id, number: task.slot, node_id },
            created: Reverse((created.seconds, created.nanos)),
            desired_state: task.desired_state,
            id: task.id,
        }
    }

    /// Whether both tasks are of one slot.
    pub fn shares_slot(&self, other: &Position) -> bool {
        !self.slot.service_id.is_empty() && self.slot == other.slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use skep_proto::{prost_types::Timestamp, swarmkit::Meta};

    fn task(id: &str, service: &str, slot: u64, node: &str, seconds: i64) -> Task {
        Task {
            id: id.into(),
            service_id: service.into(),
            slot,
            node_id: node.into(),
            meta: Some(Meta {
                created_at: Some(Timestamp { seconds, nanos: 0 }),
                ..Meta::default()
            }),
            ..Task::default()
        }
    }

    #[test]
    fn the_newest_of_a_slot_stands_above_its_history() {
        let tasks = [
            task("old", "web", 1, "n1", 10),
            task("two", "web", 2, "n1", 12),
            task("new", "web", 1, "n2", 20),
            task("g-n2", "every", 0, "n2", 5),
            task("g-n1-old", "every", 0, "n1", 5),
            task("g-n1", "every", 0, "n1", 6),
        ];
        let mut tasks = tasks.map(|task| Position::of(task.clone(), task.service_id));
        tasks.sort();
        let is_below = |at: usize| at > 0 && tasks[at].shares_slot(&tasks[at - 1]);
        let shown: Vec<_> =
            (0..tasks.len()).map(|at| (tasks[at].id.as_str(), is_below(at))).collect();
        let expected = [
            ("g-n1", false),
            ("g-n1-old", true),
            ("g-n2", false),
            ("new", false),
            ("old", true),
            ("two", false),
        ];
        assert_eq!(shown, expected);
    }
}
