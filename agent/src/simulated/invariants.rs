//! Invariants for a cluster's workers, which must hold whatever happens to the managers.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use parking_lot::Mutex;
use skep_proto::{
    ids::TaskId,
    swarmkit::{Task, TaskState, assignment_change::AssignmentAction},
};

use super::{
    node::{SimulatedNode, task_of},
    task::TaskInfo,
    witness::Witness,
};
use crate::executor::Assignments;

/// Maximum stored violations. The first ones matter.
const BROKEN_MAX: usize = 100;

/// Checks these rules for all nodes of a fleet:
///
/// - Every session id is used once: no two nodes or registrations share a session.
/// - A running task is neither missing from a COMPLETE set nor removed before it has ended.
/// - As sent by managers, a task's state never goes back, nor does the order to stop it.
/// - A task is on one node, and a slot of a service has one running task at a time.
///
/// It also records which tasks were told to stop, for tests that know whether there was a reason.
#[derive(Default)]
pub struct Invariants {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    sessions: HashMap<String, String>,
    tasks: HashMap<TaskId, Seen>,
    slots: HashMap<(String, u64), BTreeSet<TaskId>>,
    stops: Vec<Stop>,
    broken: Vec<String>,
}

/// A task as last sent by a manager.
struct Seen {
    node: String,
    state: TaskState,
    desired: TaskState,
}

/// A task that was told to stop before it had ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stop {
    /// The node.
    pub node_id: String,
    /// The task.
    pub task: TaskId,
    /// The service.
    pub service_id: String,
    /// The slot.
    pub slot: u64,
    /// The image.
    pub image: String,
}

impl Invariants {
    /// All violations, in order.
    pub fn broken(&self) -> Vec<String> {
        self.state.lock().broken.clone()
    }

    /// Returns the tasks that were told to stop since the last call.
    pub fn take_stops(&self) -> Vec<Stop> {
        std::mem::take(&mut self.state.lock().stops)
    }

    /// All session ids so far, by node.
    pub fn sessions(&self) -> BTreeMap<String, Vec<String>> {
        let mut by_node: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (session, node) in &self.state.lock().sessions {
            by_node.entry(node.clone()).or_default().push(session.clone());
        }
        by_node
    }
}

impl State {
    fn broken(&mut self, what: String) {
        if self.broken.len() < BROKEN_MAX {
            self.broken.push(what);
        }
    }

    fn told(&mut self, node: &SimulatedNode, id: TaskId, task: &Task) {
        let state = task.status.as_ref().map_or(TaskState::New, |status| status.state());
        let desired = task.desired_state();
        let now = Seen { node: node.id().to_owned(), state, desired };
        let Some(before) = self.tasks.insert(id, now) else {
            if desired >= TaskState::Shutdown && state <= TaskState::Running {
                self.stop(node, id, task);
            }
            return;
        };
        if before.node != node.id() {
            self.broken(format!("task {id} is on node {} and on {}", before.node, node.id()));
        }
        if state < before.state {
            self.broken(format!(
                "the state of task {id} went from {:?} to {state:?}",
                before.state
            ));
        }
        let told_before = before.desired >= TaskState::Shutdown;
        if told_before && desired < before.desired {
            let was = before.desired;
            self.broken(format!("the desired state of task {id} went from {was:?} to {desired:?}"));
        }
        if desired >= TaskState::Shutdown && !told_before && state <= TaskState::Running {
            self.stop(node, id, task);
        }
    }

    fn stop(&mut self, node: &SimulatedNode, id: TaskId, task: &Task) {
        let image = task.container().map(|c| c.image.clone()).unwrap_or_default();
        self.stops.push(Stop {
            node_id: node.id().to_owned(),
            task: id,
            service_id: task.service_id.clone(),
            slot: task.slot,
            image,
        });
    }

    fn left_slot(&mut self, task: &TaskInfo) {
        let key = (task.service_id.clone(), task.slot);
        if let Some(running) = self.slots.get_mut(&key) {
            running.remove(&task.id);
            if running.is_empty() {
                self.slots.remove(&key);
            }
        }
    }
}

impl Witness for Invariants {
    fn registered(&self, node: &SimulatedNode, session_id: &str) {
        let mut state = self.state.lock();
        let other = state.sessions.insert(session_id.to_owned(), node.id().to_owned());
        if let Some(other) = other.filter(|other| other != node.id()) {
            state.broken(format!("nodes {other} and {} share session {session_id}", node.id()));
        }
    }

    fn assigned(&self, node: &SimulatedNode, assignments: &Assignments) {
        let (Assignments::Complete(changes) | Assignments::Incremental(changes)) = assignments;
        let mut state = self.state.lock();
        for change in changes.iter().filter(|c| c.action() == AssignmentAction::Update) {
            if let Some((id, task)) = task_of(change) {
                state.told(node, id, task);
            }
        }
    }

    fn entered(&self, _: &SimulatedNode, task: &TaskInfo, entered: TaskState) {
        let mut state = self.state.lock();
        if entered > TaskState::Running {
            state.left_slot(task);
        } else if entered == TaskState::Running && task.slot != 0 {
            let key = (task.service_id.clone(), task.slot);
            let running = state.slots.entry(key).or_default();
            running.insert(task.id);
            if running.len() > 1 {
                let (service, slot) = (&task.service_name, task.slot);
                let what = format!("slot {slot} of {service} runs more than once: {running:?}");
                state.broken(what);
            }
        }
    }

    fn lost(&self, _: &SimulatedNode, task: &TaskInfo) {
        self.state.lock().left_slot(task);
    }

    fn dropped(&self, node: &SimulatedNode, task: &TaskInfo, was: TaskState) {
        let mut state = self.state.lock();
        state.left_slot(task);
        let (id, node) = (task.id, node.id());
        state.broken(format!("task {id} was taken from node {node} while it was {was:?}"));
    }
}
