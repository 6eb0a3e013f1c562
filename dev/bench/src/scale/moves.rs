//! Finds tasks that were started again, from what the workers were given and what the managers have
//! stored. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// A task that a worker was given.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenTask {
    /// The service's ID.
    pub service: String,
    /// The task's slot in the service.
    pub slot: u64,
    /// The task's ID.
    pub task: String,
    /// The worker's node ID.
    pub node: String,
}

/// Tasks beyond the first of their slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    /// They replace a task on a worker that was frozen.
    pub moved: usize,
    /// The others: no fault was a reason to start them.
    pub started_twice: usize,
}

/// Counts the tasks that were started again. A task may be listed several times.
pub fn moves<'g>(
    given: impl IntoIterator<Item = &'g GivenTask>,
    frozen: &BTreeSet<String>,
) -> Moves {
    let mut slots: BTreeMap<(&str, u64), BTreeMap<&str, &str>> = BTreeMap::new();
    for GivenTask { service, slot, task, node } in given {
        slots.entry((service, *slot)).or_default().insert(task, node);
    }
    let mut all = Moves::default();
    for tasks in slots.into_values() {
        let again = tasks.len() - 1;
        let moved = again.min(tasks.values().filter(|node| frozen.contains(**node)).count());
        all.moved += moved;
        all.started_twice += again - moved;
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_frozen_worker_is_a_reason_to_start_a_task_again() {
        // Tasks as SLOT TASK NODE; f is frozen.
        let table: [(&[&str], usize, usize); 6] = [
            (&[], 0, 0),
            (&["1 a n", "2 b n", "3 c f"], 0, 0),
            (&["1 a n", "1 a n"], 0, 0),
            (&["1 a n", "1 b m"], 0, 1),
            (&["1 a f", "1 b m", "2 c f", "2 d f"], 2, 0),
            (&["1 a f", "1 b m", "1 c n"], 1, 1),
        ];
        for (given, moved, started_twice) in table {
            let given: Vec<GivenTask> = given
                .iter()
                .map(|text| {
                    let [slot, task, node] = text.split(' ').collect::<Vec<_>>()[..] else {
                        panic!("{text}");
                    };
                    GivenTask {
                        service: "s".into(),
                        slot: slot.parse().unwrap(),
                        task: task.into(),
                        node: node.into(),
                    }
                })
                .collect();
            let found = moves(&given, &BTreeSet::from(["f".to_owned()]));
            assert_eq!(found, Moves { moved, started_twice }, "{given:?}");
        }
    }
}
