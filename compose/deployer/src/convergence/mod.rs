//! Assesses how far a service has converged.

mod crashes;
mod stability;
mod timeouts;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_objects::{
    labels::{self, PRE_START_DONE},
    service::{
        cron::is_scheduled,
        is_global,
        one_off::is_only_attempt,
        readiness::{awaited_port, is_ready},
        update_phase::{UpdatePhase, last_error},
    },
    task::{
        created_at, ended_by_itself,
        slot_failures::failure_times,
        task_end::{has_completed, is_stopped_server},
    },
};
use skep_proto::{
    canary::{is_holding, step_message},
    interned::Interned,
    swarmkit::{
        Node, NodeStatus, Service, ServiceSpec, Task, TaskSpec, TaskState, UpdateConfig,
        node_status, service_spec::Mode,
    },
};

pub use self::{
    stability::Stability,
    timeouts::{PROGRESS_DEADLINE, Timeouts, configured_pause},
};
use crate::steps::NOT_IN_ROLLBACKS;

/// How long new tasks are monitored for failures if the spec does not say. The managers use the
/// same default.
const MONITOR: Duration = Duration::from_secs(5);

/// The operation that is waited for: a rollback succeeds, unless an update was asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A new spec is deployed.
    Update,
    /// The previous spec is restored.
    Rollback,
}

/// A service and what its progress depends on.
pub struct Observed<'o> {
    /// `None` if it was removed.
    pub service: Option<&'o Service>,
    /// All tasks of the service.
    pub tasks: Vec<&'o Task>,
    /// Returns the desired number of tasks. Called only if that number depends on the nodes.
    pub desired: &'o dyn Fn() -> u64,
    /// Finds a node by its ID.
    pub node: &'o dyn Fn(&str) -> Option<&'o Node>,
}

/// The progress of a service.
#[derive(Debug, Default, PartialEq)]
pub struct Progress {
    /// `overall progress: 2 out of 3 tasks`.
    pub headline: String,
    /// The progress of each slot or node.
    pub slots: Vec<SlotProgress>,
    /// Whether it is over.
    pub convergence: Convergence,
    /// Whether the service is global and no node is eligible.
    pub has_no_nodes: bool,
    /// All tasks of a canary step run, and the update holds. The headline is its message.
    pub is_holding: bool,
    /// All containers were started, though their health checks may not have passed yet.
    pub has_started: bool,
    /// How many tasks of the present spec failed in a slot where none runs now; the highest count
    /// of all slots. The managers count only the last few.
    pub failures: usize,
    /// How many tasks there should be.
    pub wanted: u64,
    /// How many tasks of the present spec run.
    pub running: u64,
    /// How many tasks have exited with code 0 and have no successor.
    pub completed: u64,
    /// Whether one of these is a server, which a deployment starts again.
    pub has_stopped_server: bool,
}

impl Progress {
    /// Whether tasks run, and no slot is failing.
    pub fn runs_without_failure(&self) -> bool {
        self.running > 0 && self.failures == 0
    }

    /// Returns how long the service is expected to make no progress. A deadline does not count this
    /// time.
    pub fn allowed_pause(&self, spec: &ServiceSpec) -> Duration {
        match self.convergence {
            // After a crash, the watch is longer than the spec says.
            Convergence::Converged { verify } => configured_pause(spec).max(verify),
            _ => configured_pause(spec),
        }
    }

    /// Returns the error of the first failing or unschedulable task, or an empty string.
    pub fn trouble(&self) -> &str {
        let mut troubles = self.slots.iter().map(|slot| slot.trouble.as_str());
        troubles.find(|trouble| !trouble.is_empty()).unwrap_or_default()
    }
}

/// The progress of the task of one slot or node.
#[derive(Debug, PartialEq)]
pub struct SlotProgress {
    /// `1/3`, or the name of a node.
    pub label: String,
    /// The state of the task that counts there, if there is one.
    pub state: Option<TaskState>,
    /// The slot's latest error, or the reason why its task waits.
    pub trouble: String,
}

/// Whether it is over.
#[derive(Debug, Default, PartialEq)]
pub enum Convergence {
    /// The service has not converged yet.
    #[default]
    Pending,
    /// The tasks match the spec. The service counts as converged once that has lasted for `verify`.
    Converged { verify: Duration },
    /// The canaries run, and the update waits for the operator.
    AwaitsPromotion,
    /// The tasks do not match the spec, and nothing is pending that could change that.
    Stuck(String),
    /// The service will not converge.
    Failed(String),
}

/// Assesses the progress of a service.
pub fn assess(observed: &Observed<'_>, operation: Operation) -> Progress {
    let Some((service, spec)) = observed.service.and_then(|s| Some((s, s.spec.as_ref()?))) else {
        let convergence = Convergence::Failed("the service was removed".into());
        return Progress { convergence, ..Progress::default() };
    };
    if is_scheduled(service) {
        let convergence = Convergence::Converged { verify: Duration::ZERO };
        return Progress {
            headline: "runs on its schedule".into(),
            convergence,
            ..Progress::default()
        };
    }

    let counted = match &spec.mode {
        Some(Mode::Replicated(replicated)) => {
            let label = |slot: u64| format!("{slot}/{}", replicated.replicas);
            let desired = Desired::Exactly(replicated.replicas);
            by_slot(observed, service, spec, desired, |task| (task.slot, label(task.slot)))
        }
        Some(Mode::Global(_)) => {
            by_slot(observed, service, spec, Desired::AtLeast((observed.desired)()), |task| {
                (task.node_id.clone(), node_name(observed, &task.node_id))
            })
        }
        Some(Mode::ReplicatedJob(job)) => of_job(observed, service, Some(job.total_completions)),
        Some(Mode::GlobalJob(_)) | None => of_job(observed, service, None),
    };

    if let Some(message) = step_message(service) {
        return of_canary_step(counted, observed, service, message);
    }
    let per_node = matches!(spec.mode, Some(Mode::Global(_) | Mode::GlobalJob(_)));
    let has_no_nodes = per_node && counted.wanted == 0;
    Progress { has_no_nodes, ..with_update_status(counted, observed, service, spec, operation) }
}

/// How many tasks there should be.
enum Desired {
    Exactly(u64),
    AtLeast(u64),
}

fn by_slot<K: Ord>(
    observed: &Observed<'_>,
    service: &Service,
    spec: &ServiceSpec,
    wanted: Desired,
    slot_of: impl Fn(&Task) -> (K, String),
) -> Progress {
    let mut slots: BTreeMap<K, (String, Vec<&Task>)> = BTreeMap::new();
    for task in &observed.tasks {
        let (key, label) = slot_of(task);
        slots.entry(key).or_insert_with(|| (label, Vec::new())).1.push(task);
    }
    let (mut running, mut alive, mut moving, mut shown) = (0, 0, false, Vec::new());
    let (mut started, mut failures, mut completed, mut kept_old) = (0, 0, 0, 0);
    let mut last_trouble = String::new();
    let mut has_stopped_server = false;
    let mut verify = Duration::ZERO;
    for (label, tasks) in slots.values() {
        // After a change of the constraints, a new task counts before the one that it replaces.
        let current = tasks
            .iter()
            .filter(|task| is_wanted(task) && is_current(task, service, spec))
            .max_by_key(|task| (task.spec == spec.task, state_of(task), created_at(task)));
        let there = tasks.iter().any(|task| is_wanted(task));
        let runs =
            current.is_some_and(|task| is_ready(task) && !is_down((observed.node)(&task.node_id)));
        alive += u64::from(there);
        running += u64::from(runs);
        started += u64::from(current.is_some_and(|task| state_of(task) >= TaskState::Starting));
        let of_spec = tasks.iter().copied().filter(|task| is_current(task, service, spec));
        if let Some(task) = current.filter(|_| runs) {
            verify = verify.max(crashes::watch_time(service, task, of_spec));
        } else {
            let inherited = current.map_or(0, |task| failure_times(task).len());
            failures = failures.max(inherited).max(of_spec.filter(|task| has_failed(task)).count());
        }
        let newest = tasks.iter().max_by_key(|task| created_at(task)).filter(|_| !there);
        let ended = newest.filter(|task| {
            has_completed(task)
                && task.desired_state() != TaskState::Remove
                && is_current(task, service, spec)
        });
        let stopped_server = ended.filter(|task| is_stopped_server(task));
        has_stopped_server |= stopped_server.is_some();
        // After an update, the orchestrator starts it again.
        let is_due = stopped_server.is_some_and(|task| task.spec_version != service.spec_version);
        completed += u64::from(ended.is_some() && !is_due);
        // A task that has failed during its restart delay is replaced when that is over.
        moving |=
            !runs && (there || tasks.iter().any(|task| task.desired_state() == TaskState::Ready));
        let is_outdated = |task: &&Task| is_wanted(task) && !is_current(task, service, spec);
        let was_refused = |task: &&Task| has_failed(task) && is_current(task, service, spec);
        kept_old +=
            u64::from(!runs && tasks.iter().any(is_outdated) && tasks.iter().any(was_refused));
        // While the slot has a wanted task, the failures of an earlier spec say nothing about it.
        let is_relevant = |task: &&Task| !there || is_current(task, service, spec);
        let relevant = Vec::from_iter(tasks.iter().copied().filter(is_relevant));
        let trouble = match current.and_then(|task| awaited_port(task)) {
            Some(why) => why.to_owned(),
            None if runs => String::new(),
            None => trouble(&relevant),
        };
        if !trouble.is_empty() {
            last_trouble.clone_from(&trouble);
        }
        if there {
            shown.push(SlotProgress {
                label: label.clone(),
                state: current.map(|t| state_of(t)),
                trouble,
            });
        }
    }
    let want = match wanted {
        Desired::Exactly(count) => count,
        Desired::AtLeast(count) => alive.max(count),
    };
    let ended = observed.tasks.iter().any(|task| state_of(task) > TaskState::Running);
    let is_stopping = |task: &&&Task| {
        !is_wanted(task)
            && (TaskState::Starting..=TaskState::Running).contains(&state_of(task))
            && !is_down((observed.node)(&task.node_id))
    };
    let stopping = observed.tasks.iter().filter(is_stopping).count();
    let mut headline = format!("{running} out of {want} tasks");
    let convergence = if running == want && alive == want && stopping > 0 {
        headline.push_str(&format!(", {stopping} still stopping"));
        Convergence::Pending
    } else if running == want && alive == want {
        Convergence::Converged { verify }
    } else if kept_old > 0 && UpdatePhase::of(service).has_ended() {
        // With the failure action `continue`, an update also ends if its new tasks have failed.
        Convergence::Stuck(format!(
            "{kept_old} of {want} tasks keep the old spec, because the new ones fail: {last_trouble}"
        ))
    } else if !moving && ended && alive < want {
        let because =
            if last_trouble.is_empty() { String::new() } else { format!(": {last_trouble}") };
        Convergence::Stuck(format!(
            "{} of {want} tasks ended and are not restarted by the restart policy{because}",
            want - alive
        ))
    } else {
        Convergence::Pending
    };
    Progress {
        headline,
        slots: shown,
        convergence,
        has_no_nodes: false,
        is_holding: false,
        has_started: started >= want,
        failures,
        wanted: want,
        running,
        completed,
        has_stopped_server,
    }
}

fn of_job(observed: &Observed<'_>, service: &Service, total: Option<u64>) -> Progress {
    let run = service.job_status.as_ref().and_then(|job| job.job_iteration);
    let of_this_run =
        |task: &&Task| task.job_iteration.unwrap_or_default() == run.unwrap_or_default();
    let tasks: Vec<&Task> = observed.tasks.iter().copied().filter(of_this_run).collect();
    let place = |task: &Task| match total {
        Some(_) => (task.slot, String::new()),
        None => (0, task.node_id.clone()),
    };
    let complete: BTreeSet<_> =
        tasks.iter().filter(|t| state_of(t) == TaskState::Complete).map(|t| place(t)).collect();
    let alive: Vec<&&Task> = tasks
        .iter()
        .filter(|t| t.desired_state() <= TaskState::Complete && state_of(t) < TaskState::Complete)
        .collect();
    let slots: BTreeSet<_> = tasks.iter().map(|t| place(t)).collect();
    let want = total.unwrap_or_else(|| (observed.desired)().max(slots.len() as u64));
    let done = complete.len() as u64;
    let active = alive.iter().filter(|t| state_of(t) == TaskState::Running).count();
    let shown = |task: &&&Task| SlotProgress {
        label: match (task.slot, total) {
            (_, None) => node_name(observed, &task.node_id),
            (slot, Some(total)) => format!("{}/{total}", slot.saturating_add(1)),
        },
        state: Some(state_of(task)),
        trouble: task.status.as_ref().map(|s| s.err.clone()).unwrap_or_default(),
    };
    let mut shown: Vec<SlotProgress> = alive.iter().map(shown).collect();
    shown.sort_by(|a, b| a.label.cmp(&b.label));
    let failed = trouble(&tasks);
    let mut failures: BTreeMap<_, Vec<&Task>> = BTreeMap::new();
    for task in tasks.iter().filter(|t| has_failed(t) && !complete.contains(&place(t))) {
        failures.entry(place(task)).or_default().push(task);
    }
    // The successor of a failed task has no error of its own.
    if let Some(slot) = shown.first_mut().filter(|slot| slot.trouble.is_empty()) {
        slot.trouble = failures.values().next().map(|tasks| trouble(tasks)).unwrap_or_default();
    }
    let convergence = if done >= want && alive.is_empty() && (total.is_some() || want > 0) {
        Convergence::Converged { verify: Duration::ZERO }
    } else if total.is_none() && want == 0 {
        Convergence::Stuck("no node is suitable for the job".into())
    } else if alive.is_empty() && tasks.iter().any(|task| is_only_attempt(task)) {
        Convergence::Stuck(match tasks.iter().find(|task| ended_by_itself(task)) {
            Some(task) => format!("it has failed: {}", trouble(&[task])),
            None => "it was interrupted, as when its node is lost or drained, and may have done a \
                     part of its work"
                .into(),
        })
    } else if alive.is_empty() && !failed.is_empty() {
        Convergence::Stuck(format!("the job is incomplete and has no tasks left to run: {failed}"))
    } else {
        Convergence::Pending
    };
    Progress {
        headline: format!("{done} out of {want} complete, {active} running"),
        slots: shown,
        convergence,
        has_started: done > 0 || tasks.iter().any(|t| state_of(t) >= TaskState::Starting),
        has_no_nodes: false,
        is_holding: false,
        failures: failures.values().map(Vec::len).max().unwrap_or(0),
        wanted: want,
        running: active as u64,
        completed: done,
        has_stopped_server: false,
    }
}

/// Adapts the progress to the canary step of an update, whose outcome the managers decide.
fn of_canary_step(
    mut counted: Progress,
    observed: &Observed<'_>,
    service: &Service,
    message: &str,
) -> Progress {
    let is_holding = is_holding(service);
    let convergence = if UpdatePhase::of(service) == UpdatePhase::AwaitsPromotion
        && is_at_rest(observed, service, counted.wanted)
    {
        Convergence::AwaitsPromotion
    } else {
        Convergence::Pending
    };
    // The other slots keep their tasks.
    counted.slots.retain(|slot| slot.state.is_some());
    Progress {
        headline: message.to_owned(),
        convergence,
        is_holding,
        has_started: false,
        ..counted
    }
}

/// Whether each of the `wanted` slots runs its task, or has one that fails or finds no node. Tasks
/// of the stable spec may never run: the canary may be the fix.
fn is_at_rest(observed: &Observed<'_>, service: &Service, wanted: u64) -> bool {
    let mut slots: BTreeMap<(u64, &str), Vec<&Task>> = BTreeMap::new();
    for task in observed.tasks.iter().filter(|task| task.desired_state() != TaskState::Remove) {
        let node = if is_global(service) { task.node_id.as_str() } else { "" };
        slots.entry((task.slot, node)).or_default().push(task);
    }
    let is_at_rest = |tasks: &Vec<&Task>| {
        let mut starting =
            tasks.iter().filter(|task| is_wanted(task) && state_of(task) != TaskState::Running);
        starting.all(|new| {
            let has_error = new.status.as_ref().is_some_and(|status| !status.err.is_empty());
            let is_restart = |old: &&Task| old.spec == new.spec && ended_by_itself(old);
            has_error || tasks.iter().any(is_restart)
        })
    };
    slots.len() as u64 >= wanted && slots.values().all(is_at_rest)
}

/// Combines what was counted with the status of the update.
fn with_update_status(
    counted: Progress,
    observed: &Observed<'_>,
    service: &Service,
    spec: &ServiceSpec,
    operation: Operation,
) -> Progress {
    let Progress { headline, convergence, .. } = counted;
    let status = service.update_status.clone().unwrap_or_default();
    let is_job = matches!(spec.mode, Some(Mode::ReplicatedJob(_) | Mode::GlobalJob(_)));
    let phase = UpdatePhase::of(service);
    let headline = match (is_job, phase.is_rollback()) {
        (true, _) => format!("job progress: {headline}"),
        (false, true) => format!("overall progress: rolling back update: {headline}"),
        (false, false) => format!("overall progress: {headline}"),
    };
    let failed = |what: &str| {
        let error = last_error(service, observed.tasks.iter().copied());
        let cause = error.map(|error| format!(": {error}")).unwrap_or_default();
        let has_steps = phase.is_rollback() && labels::has(service, PRE_START_DONE);
        let note = if has_steps { format!("; {NOT_IN_ROLLBACKS}") } else { String::new() };
        let message = &status.message;
        let state = if message.starts_with(what) { String::new() } else { format!("{what}: ") };
        Convergence::Failed(format!("{state}{message}{cause}{note}"))
    };
    let is_stopped = matches!(spec.mode, Some(Mode::Replicated(mode)) if mode.replicas == 0);
    let convergence = match phase {
        UpdatePhase::Failed => failed("update paused"),
        UpdatePhase::RollbackFailed => failed("rollback paused"),
        UpdatePhase::RolledBack if operation == Operation::Update => failed("service rolled back"),
        // The managers have watched the tasks already.
        UpdatePhase::Completed | UpdatePhase::RolledBack => convergence,
        UpdatePhase::None => match convergence {
            Convergence::Converged { verify } if !is_job && !is_stopped => {
                Convergence::Converged { verify: verify.max(monitor(spec.update.as_ref())) }
            }
            convergence => convergence,
        },
        _ => Convergence::Pending,
    };
    Progress { headline, convergence, ..counted }
}

/// Returns how long new tasks are monitored for failures.
fn monitor(config: Option<&UpdateConfig>) -> Duration {
    let given = config.and_then(|c| c.monitor).and_then(|m| Duration::try_from(m).ok());
    given.filter(|m| !m.is_zero()).unwrap_or(MONITOR)
}

fn state_of(task: &Task) -> TaskState {
    task.status.as_ref().map(|s| s.state()).unwrap_or_default()
}

fn has_failed(task: &Task) -> bool {
    matches!(state_of(task), TaskState::Failed | TaskState::Rejected)
}

/// Returns whether the task is meant to run and has not ended.
fn is_wanted(task: &Task) -> bool {
    task.desired_state() <= TaskState::Running && state_of(task) <= TaskState::Running
}

/// Returns whether the task matches the service's current spec. A change of placement alone does
/// not make a task outdated if it may stay on its node.
fn is_current(task: &Task, service: &Service, spec: &ServiceSpec) -> bool {
    if task.spec_version.is_some() && task.spec_version == service.spec_version {
        return true;
    }
    let endpoint = task.endpoint.as_ref().and_then(|endpoint| endpoint.spec.as_ref());
    endpoint == spec.endpoint.as_ref() && compared(&task.spec) == compared(&spec.task)
}

fn compared(spec: &Option<Interned<TaskSpec>>) -> Interned<TaskSpec> {
    let mut spec = spec.clone().unwrap_or_default();
    if let Some(placement) = &mut spec.placement {
        placement.constraints.clear();
    }
    if let Some(container) = spec.container_mut() {
        container.pull_options = None;
    }
    spec
}

/// Returns the latest error among the tasks: why a task waits, or how the last failed one ended.
fn trouble(tasks: &[&Task]) -> String {
    let text = |task: &&&Task| task.status.as_ref().is_some_and(|s| !s.err.is_empty());
    let newest = tasks.iter().filter(text).max_by_key(|task| (is_wanted(task), created_at(task)));
    newest.and_then(|task| task.status.as_ref()).map(|s| s.err.clone()).unwrap_or_default()
}

fn is_down(node: Option<&Node>) -> bool {
    let state = |status: &NodeStatus| status.state();
    node.and_then(|n| n.status.as_ref()).is_some_and(|s| state(s) == node_status::State::Down)
}

fn node_name(observed: &Observed<'_>, id: &str) -> String {
    let hostname = (observed.node)(id).and_then(|n| n.description.as_ref()).map(|d| &d.hostname);
    hostname.filter(|name| !name.is_empty()).map_or_else(|| id.to_owned(), String::clone)
}

#[cfg(test)]
mod tests;
