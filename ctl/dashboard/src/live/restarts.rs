//! Counts restarts: tasks that replace one that ended by itself. Pure.

use std::collections::HashMap;

use skep_proto::{skep::TaskSummary, swarmkit::TaskState};

/// Maximum slots that are remembered. If more have ended and were not replaced, all are forgotten.
const ENDED_MAX: usize = 100_000;

/// A replica of a service, or its task on a node.
#[derive(PartialEq, Eq, Hash)]
struct SlotKey(String, u64, String);

fn slot_key(task: &TaskSummary) -> SlotKey {
    let node = if task.slot == 0 { task.node_id.clone() } else { String::new() };
    SlotKey(task.service_id.clone(), task.slot, node)
}

/// The restarts so far.
#[derive(Default)]
pub struct Restarts {
    /// The slots whose task ended by itself, with the task's spec version, so that an update is not
    /// counted as a restart.
    ended: HashMap<SlotKey, u64>,
    count: u64,
}

impl Restarts {
    /// Records a task that was created or has changed.
    pub fn see(&mut self, task: &TaskSummary, is_new: bool) {
        let version = task.spec_version;
        if is_new {
            let was = self.ended.remove(&slot_key(task));
            self.count += u64::from(was == Some(version));
            return;
        }
        let has_ended =
            matches!(task.state(), TaskState::Complete | TaskState::Failed | TaskState::Rejected);
        if has_ended && task.desired_state <= TaskState::Running as i32 {
            if self.ended.len() >= ENDED_MAX {
                self.ended.clear();
            }
            self.ended.insert(slot_key(task), version);
        }
    }

    /// Returns the number of restarts counted so far.
    pub fn count(&self) -> u64 {
        self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(slot: u64, version: u64, state: TaskState, desired: TaskState) -> TaskSummary {
        TaskSummary {
            service_id: "web".into(),
            slot,
            spec_version: version,
            state: state.into(),
            desired_state: desired.into(),
            ..Default::default()
        }
    }

    #[test]
    fn only_what_ended_by_itself_is_restarted() {
        use TaskState::{Failed, New, Running, Shutdown};
        let mut restarts = Restarts::default();
        let mut after = |task: TaskSummary, is_new| {
            restarts.see(&task, is_new);
            restarts.count()
        };
        assert_eq!(after(task(1, 1, New, Running), true), 0, "the first one");
        assert_eq!(after(task(1, 1, Failed, Running), false), 0);
        assert_eq!(after(task(2, 1, New, Running), true), 0, "another replica");
        assert_eq!(after(task(1, 1, New, Running), true), 1);
        assert_eq!(after(task(1, 1, New, Running), true), 1, "once");
        assert_eq!(after(task(1, 1, Shutdown, Shutdown), false), 1);
        assert_eq!(after(task(1, 1, Failed, Running), false), 1);
        assert_eq!(after(task(1, 2, New, Running), true), 1, "an update");
    }
}
