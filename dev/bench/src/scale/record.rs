//! Records the events of the simulated workers: registrations, heartbeats, the tasks that they are
//! assigned, and when managers accept that a task runs.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicUsize, Ordering},
    time::{SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use skep_agent::{
    Assignments,
    simulated::{SimulatedNode, TaskInfo, Witness},
};
use skep_proto::{
    ids::{NodeId, ServiceId, TaskId},
    swarmkit::{TaskState, update_task_status_request::TaskStatusUpdate},
};

use super::moves::GivenTask;

/// The steps in which a worker comes to a leader.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Step {
    /// The worker has opened a connection and a session. It skips this step if its session is
    /// resumed.
    Connected,
    /// The worker has received a message in its session.
    InSession,
    /// The worker has received a complete set of assignments.
    Assigned,
}

/// The record of all workers of a process.
#[derive(Default)]
pub struct Record {
    /// For each [`Step`], when each worker took it last, in Unix microseconds.
    steps: [Mutex<HashMap<NodeId, u64>>; 3],
    heartbeats: AtomicUsize,
    messages: AtomicUsize,
    reports: AtomicUsize,
    given: Mutex<HashMap<TaskId, Given>>,
    /// The time at which a manager accepted that the task runs.
    running: Mutex<HashMap<TaskId, u64>>,
}

/// Small, because there are a hundred thousand of them.
struct Given {
    service: ServiceId,
    slot: u64,
    node: NodeId,
}

impl Record {
    /// Number of tasks whose RUNNING state a manager has accepted.
    pub fn running_count(&self) -> usize {
        self.running.lock().len()
    }

    /// The time of each, in ascending order.
    pub fn running_times(&self) -> Vec<u64> {
        sorted(&self.running.lock())
    }

    /// When each worker took a step last, in ascending order.
    pub fn step_times(&self, step: Step) -> Vec<u64> {
        sorted(&self.steps[step as usize].lock())
    }

    fn took(&self, node: &SimulatedNode, step: Step) {
        if let Ok(id) = node.id().parse() {
            self.steps[step as usize].lock().insert(id, now_us());
        }
    }

    /// Number of answered heartbeats.
    pub fn heartbeats(&self) -> usize {
        self.heartbeats.load(Ordering::Relaxed)
    }

    /// Number of messages with assignments.
    pub fn messages(&self) -> usize {
        self.messages.load(Ordering::Relaxed)
    }

    /// Number of accepted reports, each with the states of any number of tasks.
    pub fn reports(&self) -> usize {
        self.reports.load(Ordering::Relaxed)
    }

    /// All tasks that the workers were given.
    pub fn given(&self) -> Vec<GivenTask> {
        let given = self.given.lock();
        let task = |(id, given): (&TaskId, &Given)| GivenTask {
            service: given.service.to_string(),
            slot: given.slot,
            task: id.to_string(),
            node: given.node.to_string(),
        };
        given.iter().map(task).collect()
    }
}

fn sorted<K>(times: &HashMap<K, u64>) -> Vec<u64> {
    let mut times: Vec<u64> = times.values().copied().collect();
    times.sort_unstable();
    times
}

/// The time in Unix microseconds, which processes can compare.
pub fn now_us() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_micros()).unwrap_or(u64::MAX)
}

impl Witness for Record {
    fn registered(&self, node: &SimulatedNode, _: &str) {
        self.took(node, Step::Connected);
    }

    fn session_message_received(&self, node: &SimulatedNode) {
        self.took(node, Step::InSession);
    }

    fn heartbeat_answered(&self, _: &SimulatedNode) {
        self.heartbeats.fetch_add(1, Ordering::Relaxed);
    }

    fn assigned(&self, node: &SimulatedNode, assignments: &Assignments) {
        if let Assignments::Complete(_) = assignments {
            self.took(node, Step::Assigned);
        }
        self.messages.fetch_add(1, Ordering::Relaxed);
    }

    fn entered(&self, node: &SimulatedNode, task: &TaskInfo, _: TaskState) {
        // A task enters its first state when it arrives.
        if let (Ok(service), Ok(node)) = (task.service_id.parse(), node.id().parse()) {
            let given = Given { service, slot: task.slot, node };
            self.given.lock().entry(task.id).or_insert(given);
        }
    }

    fn acknowledged(&self, _: &SimulatedNode, updates: &[TaskStatusUpdate]) {
        let runs = |update: &&TaskStatusUpdate| {
            update.status.as_ref().is_some_and(|status| status.state() == TaskState::Running)
        };
        self.reports.fetch_add(1, Ordering::Relaxed);
        let now_us = now_us();
        let mut running = self.running.lock();
        for update in updates.iter().filter(runs) {
            if let Ok(id) = update.task_id.parse() {
                running.entry(id).or_insert(now_us);
            }
        }
    }
}
