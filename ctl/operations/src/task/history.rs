//! The order of listed tasks: what runs in a slot, and below it what ran there before.

use std::{cmp::Reverse, collections::HashMap};

use skep_proto::swarmkit::Task;

use super::names::Names;

/// A row for each task, by the ID of its service.
pub struct History<Row>(HashMap<String, Vec<(Position, Row)>>);

/// The sort key of a task within its service: by slot and node, and then the newest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    slot: Slot,
    created: Reverse<(i64, i32)>,
    /// Among tasks created at the same instant, one that should still run sorts before one that was
    /// told to stop.
    desired_state: i32,
    id: String,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Slot {
    number: u64,
    /// A task of a global service has no slot and is told from others by its node.
    node_id: Option<String>,
}

impl<Row> History<Row> {
    pub fn new() -> Self {
        History(HashMap::new())
    }

    pub fn add(&mut self, task: Task, row: Row) {
        let created = task.meta.and_then(|meta| meta.created_at).unwrap_or_default();
        let position = Position {
            slot: Slot { number: task.slot, node_id: (task.slot == 0).then_some(task.node_id) },
            created: Reverse((created.seconds, created.nanos)),
            desired_state: task.desired_state,
            id: task.id,
        };
        self.0.entry(task.service_id).or_default().push((position, row));
    }

    /// Returns the rows in display order. Calls `mark` for each row that follows a newer task of
    /// the same slot.
    pub(crate) fn sorted(self, names: &Names, mut mark: impl FnMut(&mut Row)) -> Vec<Row> {
        let mut services = Vec::from_iter(self.0);
        services.sort_by_cached_key(|(id, _)| {
            (skep_ctl_base::order::natural(names.of(id)), id.clone())
        });
        let mut rows = Vec::new();
        for (service_id, mut tasks) in services {
            tasks.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
            let mut above = None;
            for (Position { slot, .. }, mut row) in tasks {
                if !service_id.is_empty() && above.as_ref() == Some(&slot) {
                    mark(&mut row);
                }
                above = Some(slot);
                rows.push(row);
            }
        }
        rows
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
        let mut history = History::new();
        for task in &tasks {
            history.add(task.clone(), (task.id.as_str(), false));
        }
        let shown = history.sorted(&Names::default(), |(_, is_below)| *is_below = true);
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
