//! In place of the dispatcher and the engines: each assigned task advances by one state at a time.

use std::time::{Duration, SystemTime};

use skep_ca::Clock;
use skep_objects::task::{
    containers::is_running,
    is_on_lost_node, is_on_worker,
    stop_time::{grace_period, kill_error},
    task_end,
};
use skep_proto::{
    leaving::is_leaving,
    swarmkit::{ContainerStatus, Task, TaskState, TaskStatus, task_status::RuntimeStatus},
};
use skep_store::{Store, StoreError, Tx};

/// The tasks of an image that begins like this complete at once.
pub const EXITS: &str = "exits";
/// The tasks of this image fail as soon as they run.
pub const CRASHES: &str = "crashes";
/// The name of an image that cannot be pulled.
pub const MISSING: &str = "missing";
/// The tasks of this image are killed at their stop, unless their grace period is at least 15 s.
pub const STOPS_SLOWLY: &str = "stops-slowly";
const SLOW_STOP_TIME: Duration = Duration::from_secs(15);
const EXIT_KILLED: i32 = 137;

/// The simulated behaviour of a swarm's nodes.
pub trait Workers: Send {
    /// The next state of a task and its error text; `None` if the task stays as it is.
    fn step(&mut self, task: &Task, now: SystemTime) -> Option<(TaskState, String)>;

    /// Sends the reports of the nodes, before each interval.
    fn report(&self) {}

    /// The time between two steps.
    fn interval(&self) -> Duration {
        Duration::from_millis(200)
    }

    /// Lets the clock follow the virtual time, after each interval.
    fn advance(&self, clock: &Clock) {
        clock.advance(self.interval());
    }
}

/// The image of a task; empty if it is no container.
pub fn image(task: &Task) -> &str {
    task.container().map_or("", |container| &container.image)
}

/// The next state of a task that behaves like `image`. Ordinary images run until they are stopped.
pub fn next_state(task: &Task, image: &str) -> Option<TaskState> {
    let state = task.status.as_ref()?.state();
    let next = match (state, image) {
        _ if task.desired_state() > TaskState::Complete => TaskState::Shutdown,
        (TaskState::Running, _) if image.starts_with(EXITS) => TaskState::Complete,
        (TaskState::Running, CRASHES) => TaskState::Failed,
        (_, MISSING) => TaskState::Rejected,
        _ => task.desired_state().clamp(TaskState::Ready, TaskState::Running),
    };
    (next > state).then_some(next)
}

pub(crate) async fn run(store: Store, clock: Clock, mut workers: Box<dyn Workers>) {
    loop {
        workers.report();
        tokio::time::sleep(workers.interval()).await;
        workers.advance(&clock);
        store.update(|tx| step(tx, &mut *workers, clock.now())).await.expect("the store leads");
    }
}

fn step(tx: &mut Tx, workers: &mut dyn Workers, now: SystemTime) -> Result<(), StoreError> {
    let tasks = tx.all::<Task>().filter(|task| is_on_worker(task) && !is_leaving(task));
    for old in tasks.filter(|task| !is_on_lost_node(tx, task)).cloned().collect::<Vec<_>>() {
        let Some((state, err)) = workers.step(&old, now) else { continue };
        let mut task = Task::clone(&old);
        let status = task.status.insert(TaskStatus { err, ..Default::default() });
        status.set_state(state);
        status.timestamp = Some(tx.now());
        let container = ContainerStatus { exit_code: exit_code(&old, state), ..Default::default() };
        status.runtime_status = Some(RuntimeStatus::Container(container));
        if let Some(error) = kill_error(&old, status) {
            status.err = error;
        }
        if state == TaskState::Failed {
            task_end::record(&old, &mut task, false);
        }
        tx.update(task)?;
    }
    Ok(())
}

/// Returns the exit code with which a task enters the state `next`.
fn exit_code(task: &Task, next: TaskState) -> i32 {
    let is_stopped = is_running(task) && next == TaskState::Shutdown;
    let needs_longer = image(task) == STOPS_SLOWLY && grace_period(task) < SLOW_STOP_TIME;
    if is_stopped && needs_longer { EXIT_KILLED } else { 0 }
}
