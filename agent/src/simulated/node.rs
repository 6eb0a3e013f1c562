//! A node that runs its tasks according to their scripts.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use futures::stream::BoxStream;
use parking_lot::Mutex;
use skep_ca::Clock;
use skep_proto::{
    ids::TaskId,
    swarmkit::{
        Assignment, AssignmentChange, LogMessage, LogSelector, LogSubscriptionOptions, Node,
        NodeDescription, Task, TaskState, assignment::Item, assignment_change::AssignmentAction,
        update_task_status_request::TaskStatusUpdate,
    },
};
use tokio::{sync::watch, time::Instant};

use super::{
    task::{Ran, SimulatedTask, TaskInfo, repeated_after_restart},
    task_logs,
    timers::Timers,
    witness::Witness,
};
use crate::{
    executor::{Assignments, Executor},
    reports::Reporter,
};

/// Settings of a simulated node.
pub struct SimulatedNodeConfig {
    /// The node ID.
    pub node_id: String,
    /// The node description.
    pub description: NodeDescription,
    /// Seed of the scripts' random choices.
    pub seed: u64,
    /// The clock for status and log timestamps.
    pub clock: Clock,
    /// The shared timers.
    pub timers: Timers,
    /// Observes its assignments and task states.
    pub witness: Arc<dyn Witness>,
}

/// A simulated node.
pub struct SimulatedNode {
    config: SimulatedNodeConfig,
    this: Weak<SimulatedNode>,
    state: Mutex<State>,
    /// Number of tasks assigned so far.
    arrivals: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    tasks: BTreeMap<TaskId, SimulatedTask>,
    interrupted: BTreeMap<TaskId, TaskState>,
    held: Held,
    /// The plugins' IDs of the mounted cluster volumes.
    volumes: BTreeSet<String>,
    reporter: Option<Reporter>,
}

/// Ids of the secrets and configs on this node. Their contents are not used, so they are not
/// stored.
pub(super) type Held = BTreeSet<String>;

impl SimulatedNode {
    /// Creates a node without tasks.
    pub fn new(config: SimulatedNodeConfig) -> Arc<SimulatedNode> {
        Arc::new_cyclic(|this| SimulatedNode {
            config,
            this: this.clone(),
            state: Mutex::default(),
            arrivals: watch::Sender::default(),
        })
    }

    /// Returns the node ID.
    pub fn id(&self) -> &str {
        &self.config.node_id
    }

    /// Returns the node's tasks and their states, including ended ones that the managers have not
    /// removed.
    pub fn tasks(&self) -> Vec<(Arc<TaskInfo>, TaskState)> {
        let state = self.state.lock();
        state.tasks.values().map(|t| (t.info.clone(), t.lifecycle.state())).collect()
    }

    /// Returns the started tasks that a changed assignment has interrupted, with their states at
    /// that time.
    pub fn interrupted(&self) -> BTreeMap<TaskId, TaskState> {
        self.state.lock().interrupted.clone()
    }

    /// Sends the stop signal to the container of a task, as a program beside the engine does.
    pub fn signal(&self, id: TaskId) {
        let (mut state, now) = (self.state.lock(), Instant::now());
        state.tasks.get_mut(&id).into_iter().for_each(|task| task.signal(now));
        self.advance(&mut state, id, now);
    }

    /// Returns how many stop signals the container of a task has got, from the engine or from
    /// others.
    pub fn signals(&self, id: TaskId) -> u8 {
        self.state.lock().tasks.get(&id).map_or(0, |task| task.signals)
    }

    /// Number of tasks in this state.
    pub fn count(&self, state: TaskState) -> usize {
        let all = self.state.lock();
        all.tasks.values().filter(|task| task.lifecycle.state() == state).count()
    }

    /// Ids of the secrets and configs on this node.
    pub fn held(&self) -> Vec<String> {
        self.state.lock().held.iter().cloned().collect()
    }

    /// Returns the mounted cluster volumes, by the IDs that their plugins gave them.
    pub fn volumes(&self) -> BTreeSet<String> {
        self.state.lock().volumes.clone()
    }

    /// Ends all tasks without a report, like a crash of the machine. Tasks that managers still
    /// consider running fail when they are assigned again.
    pub fn crash(&self) {
        let mut state = self.state.lock();
        for task in std::mem::take(&mut state.tasks).values().filter(|t| !t.lifecycle.ended()) {
            self.config.witness.lost(self, &task.info);
        }
        state.held.clear();
        state.volumes.clear();
    }

    /// A task's timer has expired.
    pub(super) fn wake(&self, id: TaskId, now: Instant) {
        let mut state = self.state.lock();
        self.advance(&mut state, id, now);
    }

    /// Watches the number of assigned tasks, to detect new ones.
    pub(super) fn arrivals(&self) -> watch::Receiver<u64> {
        self.arrivals.subscribe()
    }

    /// Returns the IDs of this node's tasks that a log selector matches.
    pub(super) fn selected(&self, selector: &LogSelector) -> Vec<TaskId> {
        let all = self.state.lock();
        let named = |task: &&SimulatedTask| {
            selector.task_ids.iter().any(|id| id == task.info.id.as_str())
                || selector.service_ids.contains(&task.info.service_id)
                || selector.node_ids.contains(&self.config.node_id)
        };
        all.tasks.values().filter(named).map(|task| task.info.id).collect()
    }

    /// Returns what is needed to generate a task's log, or `None` if the task is not on this node.
    pub(super) fn log_of(&self, id: TaskId) -> Option<LogSource> {
        let all = self.state.lock();
        let task = all.tasks.get(&id)?;
        Some(LogSource {
            info: task.info.clone(),
            interval: task.plan.log,
            ran: task.ran,
            ended: task.lifecycle.ended(),
        })
    }

    fn assign_one(&self, state: &mut State, id: TaskId, task: &Task, now: Instant) {
        let wall = self.config.clock.now();
        let repeated = match state.tasks.get_mut(&id) {
            Some(known) => {
                let was_wanted = known.lifecycle.desired() < TaskState::Shutdown;
                if known.update(task, now) {
                    state.interrupted.entry(id).or_insert(known.lifecycle.state());
                    known.repeated_after_interruption(wall)
                } else {
                    let stopping = known.repeated_in_stop(wall).filter(|_| was_wanted);
                    known.forgotten_end(task, wall).or(stopping)
                }
            }
            None => {
                state.tasks.insert(id, SimulatedTask::new(id, task, self.config.seed));
                self.arrivals.send_modify(|count| *count += 1);
                repeated_after_restart(task, wall)
            }
        };
        if let (Some(status), Some(reporter)) = (repeated, &state.reporter) {
            reporter.report(id, status);
        }
        self.advance(state, id, now);
    }

    fn advance(&self, state: &mut State, id: TaskId, now: Instant) {
        let State { tasks, held, reporter, .. } = state;
        let Some(task) = tasks.get_mut(&id) else { return };
        let advanced = task.advance(held, now, self.config.clock.now());
        if let Some(due) = advanced.due {
            self.config.timers.at(due, self.this.clone(), id);
        }
        if let (Some(status), Some(reporter)) = (advanced.status, reporter) {
            self.config.witness.entered(self, &task.info, status.state());
            reporter.report(id, status);
        }
    }

    /// Removes a task that the managers no longer assign.
    fn remove(&self, state: &mut State, id: TaskId) {
        if let Some(task) = state.tasks.remove(&id)
            && !task.lifecycle.ended()
        {
            self.config.witness.dropped(self, &task.info, task.lifecycle.state());
        }
    }
}

impl Executor for SimulatedNode {
    fn describe(&self) -> NodeDescription {
        self.config.description.clone()
    }

    fn configure(&self, node: &Node) {
        self.config.witness.configured(self, node);
    }

    fn assign(&self, assignments: Assignments, reporter: &Reporter) {
        self.config.witness.assigned(self, &assignments);
        let now = Instant::now();
        let mut state = self.state.lock();
        state.reporter.get_or_insert_with(|| reporter.clone());
        let complete = matches!(assignments, Assignments::Complete(_));
        let (Assignments::Complete(changes) | Assignments::Incremental(changes)) = &assignments;
        if complete {
            state.held.clear();
            let named: BTreeSet<TaskId> =
                changes.iter().filter_map(|change| Some(task_of(change)?.0)).collect();
            let gone: Vec<_> =
                state.tasks.keys().filter(|id| !named.contains(id)).copied().collect();
            for id in gone {
                self.remove(&mut state, id);
            }
        }
        // Secrets and configs first, wherever they are in the message, because tasks need them.
        for change in changes {
            if let Some(Assignment { item: Some(Item::Volume(volume)) }) = &change.assignment {
                if change.action() == AssignmentAction::Update {
                    state.volumes.insert(volume.volume_id.clone());
                } else {
                    state.volumes.remove(&volume.volume_id);
                    reporter.volume_unpublished(&volume.id);
                }
            }
            if let Some(id) = dependency_of(change) {
                match change.action() {
                    AssignmentAction::Update => state.held.insert(id.to_owned()),
                    AssignmentAction::Remove => state.held.remove(id),
                };
            }
        }
        for change in changes {
            if let Some((id, task)) = task_of(change) {
                match change.action() {
                    AssignmentAction::Update => self.assign_one(&mut state, id, task, now),
                    AssignmentAction::Remove => self.remove(&mut state, id),
                }
            }
        }
    }

    fn registered(&self, session_id: &str) {
        self.config.witness.registered(self, session_id);
    }

    fn acknowledged(&self, updates: &[TaskStatusUpdate]) {
        self.config.witness.acknowledged(self, updates);
    }

    fn session_message_received(&self) {
        self.config.witness.session_message_received(self);
    }

    fn heartbeat_answered(&self) {
        self.config.witness.heartbeat_answered(self);
    }

    fn logs(
        &self,
        selector: &LogSelector,
        options: &LogSubscriptionOptions,
    ) -> BoxStream<'static, LogMessage> {
        task_logs::stream(self.this.clone(), selector.clone(), options)
    }
}

/// The data from which a task's log is computed.
pub(super) struct LogSource {
    pub info: Arc<TaskInfo>,
    pub interval: std::time::Duration,
    pub ran: Option<Ran>,
    pub ended: bool,
}

/// Returns the task in an assignment change, if the change is about a task.
pub(super) fn task_of(change: &AssignmentChange) -> Option<(TaskId, &Task)> {
    match &change.assignment {
        Some(Assignment { item: Some(Item::Task(task)) }) => Some((task.id.parse().ok()?, task)),
        _ => None,
    }
}

fn dependency_of(change: &AssignmentChange) -> Option<&str> {
    match change.assignment.as_ref()?.item.as_ref()? {
        Item::Secret(secret) => Some(&secret.id),
        Item::Config(config) => Some(&config.id),
        Item::Task(_) | Item::Volume(_) => None,
    }
}
