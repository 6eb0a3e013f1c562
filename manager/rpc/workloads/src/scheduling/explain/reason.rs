//! The reason for a task's state in one sentence, with hints. For pending tasks see `placement`.

use std::time::{Duration, SystemTime};

use skep_input::duration::duration_text;
use skep_objects::{
    names,
    node::{is_down, plugins::driver_secrets},
    service::cron::is_scheduled,
    settings::ServiceSettings,
    task::{self, holder::missing_owner, is_wanted, task_end::elapsed},
};
use skep_orchestrator::{NoRestartReason, Restart, crashes_before, empty_slot_reason, is_dirty};
use skep_proto::{
    leaving,
    lost_nodes::{LOST_AFTER_LABEL, held_reason},
    swarmkit::{Network, Node, Service, Task, TaskState, node_spec},
};
use skep_store::Tables;

/// Parts of errors that the Docker Engine reports.
const MISSING_ADDRESS_ERROR: &str = "node is missing network attachments";
const VXLAN_EXISTS_ERROR: &str = "error creating vxlan interface: file exists";

const LOGS_HINT: &str = "check its logs with `skep service logs`";

/// A reason with hints.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Reason {
    /// The reason, in one sentence.
    pub text: String,
    /// Hints for the operator, the one most likely to help first.
    pub hints: Vec<String>,
}

impl Reason {
    fn of(text: impl Into<String>) -> Reason {
        Reason { text: text.into(), hints: Vec::new() }
    }

    fn with(text: impl Into<String>, hint: impl Into<String>) -> Reason {
        Reason { text: text.into(), hints: vec![hint.into()] }
    }
}

/// Explains a task that is not waiting for a node.
pub fn reason(tables: &Tables, task: &Task, now: SystemTime) -> Reason {
    let mut reason = of_state(tables, task, now);
    let service = tables.get_text::<Service>(&task.service_id);
    if let Some(last) = empty_slot_reason(tables, task).and_then(|why| not_replaced(service?, why))
    {
        reason.text = format!("{}; {}", reason.text, last.text);
        reason.hints.extend(last.hints);
    }
    reason
}

fn of_state(tables: &Tables, task: &Task, now: SystemTime) -> Reason {
    let state = TaskState::try_from(task::state(task)).unwrap_or_default();
    if let Some(reason) = lost_node(tables, task, state) {
        return reason;
    }

    if matches!(state, TaskState::Starting | TaskState::Running | TaskState::Failed)
        && let Some(service) = tables.get_text::<Service>(&task.service_id)
        && let Some(owner) = missing_owner(tables, service)
    {
        return Reason::with(
            format!("it needs the network of {owner}, which has no healthy task"),
            format!("see `skep service explain {owner}`"),
        );
    }

    let err = task.status.as_ref().map_or("", |status| status.err.as_str());
    match state {
        TaskState::New => match err {
            "" => Reason::with(
                "its networks and ports are not allocated yet",
                "if this lasts, check the leader's log",
            ),
            err => Reason::of(format!("its networks or ports cannot be allocated: {err}")),
        },
        TaskState::Pending => Reason::of("it waits for a node"),
        TaskState::Assigned if !err.is_empty() => Reason::of(err),
        TaskState::Assigned if !task.volumes.is_empty() => {
            Reason::of("its cluster volume is being attached to its node")
        }
        TaskState::Assigned if !driver_secrets(tables, task).is_empty() => {
            Reason::of("a secret driver is being asked for its secret")
        }
        TaskState::Assigned => Reason::of(
            "its node has not accepted it yet; if this lasts, check the engine on the node",
        ),
        TaskState::Accepted => Reason::of("its node accepted it and will prepare it"),
        TaskState::Preparing if !task.volumes.is_empty() => Reason::with(
            "its node is mounting its cluster volume, or pulling its image",
            "if this takes long, the log of the engine on its node has the plugin's error",
        ),
        TaskState::Preparing => match image(task) {
            Some(image) => Reason::with(
                format!("its node is pulling the image {image}"),
                "if this takes long, pull the image on the node yourself to see why",
            ),
            None => Reason::of("its node is preparing it"),
        },
        TaskState::Ready if task.desired_state <= TaskState::Ready as i32 => Reason::of(
            "it is prepared, and starts when the old task has stopped and any restart delay is over",
        ),
        TaskState::Ready => Reason::of("it is prepared and will start now"),
        TaskState::Starting => Reason::with(
            "it is starting",
            "it counts as running when its health check succeeds; if this lasts, check its logs",
        ),
        TaskState::Running => match (is_wanted(task), leaving::delay(task)) {
            (true, _) => running(tables, task, now),
            (false, Some(delay)) => Reason::of(format!(
                "it gets no new requests, and is stopped after the drain delay of {delay}"
            )),
            (false, None) => Reason::of("it is being stopped"),
        },
        TaskState::Complete => Reason::of("it completed its work; nothing to do"),
        TaskState::Shutdown => Reason::of("it was stopped"),
        TaskState::Failed | TaskState::Rejected => ended("it", state, err),
        TaskState::Orphaned => Reason::of("its node was down for 24 hours, or was removed"),
        TaskState::Remove => Reason::of("it will be removed"),
    }
}

/// A task that runs, and should. Its slot may be in a crash loop, or have missed an update.
fn running(tables: &Tables, task: &Task, now: SystemTime) -> Reason {
    if let Some(crashes) = crashes_before(tables, task, now) {
        let ago = duration_text(Duration::from_secs(elapsed(crashes.last_at, now).as_secs()));
        let what = match crashes.count {
            1 => format!("the task before it failed {ago} ago"),
            count => format!("at least {count} tasks before it failed, the last one {ago} ago"),
        };
        let status = crashes.last.and_then(|last| last.status.as_ref());
        let cause = match status.map(|status| (status.state(), status.err.as_str())) {
            Some((TaskState::Complete, _)) => ": it exited at once, with code 0".to_owned(),
            Some((_, "")) | None => String::new(),
            Some((_, err)) => format!(": {err}"),
        };
        return Reason::with(format!("it runs now, but {what}{cause}"), LOGS_HINT);
    }
    let service = tables.get_text::<Service>(&task.service_id);
    let node = tables.get_text::<Node>(&task.node_id).map(|node| &**node);
    match image(task).filter(|_| service.is_some_and(|service| is_dirty(service, task, node))) {
        Some(image) => Reason::of(format!("it has an earlier spec, with the image {image}")),
        None => Reason::of("nothing to do"),
    }
}

/// A task that is on its way or runs on a node that is not there.
fn lost_node(tables: &Tables, task: &Task, state: TaskState) -> Option<Reason> {
    let under_way =
        (TaskState::Assigned as i32..=TaskState::Running as i32).contains(&(state as i32));
    if !under_way || !is_wanted(task) {
        return None;
    }

    let Some(node) = tables.get_text::<Node>(&task.node_id) else {
        return Some(Reason::of(format!(
            "its node {} was removed; the task will be replaced",
            task.node_id
        )));
    };

    let up = node.is_ready();
    let drained =
        node.spec.as_ref().is_some_and(|s| s.availability() == node_spec::Availability::Drain);
    let name = node.description.as_ref().map_or(node.id.as_str(), |d| d.hostname.as_str());
    if drained {
        return Some(Reason::of(format!(
            "its node {name} is drained; the task will move to another node"
        )));
    }
    if let Some(held) = held_reason(node) {
        return Some(Reason::with(
            format!("its node {name} does not respond: {held}"),
            "check the network; to replace the tasks now, run `skep swarm update --lost-nodes-at-once 100%`",
        ));
    }
    if let Some(after) = waited_for(tables, task, node) {
        return Some(Reason::of(format!(
            "its node {name} is down; the task is replaced when that has lasted {} (label {LOST_AFTER_LABEL})",
            duration_text(after)
        )));
    }
    if !up {
        return Some(Reason::with(
            format!("its node {name} does not respond"),
            "check the node; the task is replaced when the node is marked as down",
        ));
    }
    None
}

/// Returns how long the task's service waits for `node`, if that node is down.
fn waited_for(tables: &Tables, task: &Task, node: &Node) -> Option<std::time::Duration> {
    let down = is_down(node);
    let service = tables.get_text::<Service>(&task.service_id).filter(|_| down)?;
    ServiceSettings::of_service(service).lost_after.get()
}

/// Returns the network in which the task's node has no address, if that can be why the task does
/// not run.
pub fn network_without_address<'t>(tables: &Tables, task: &'t Task) -> Option<&'t Network> {
    let state = task::state(task);
    let starts = (TaskState::Assigned as i32..TaskState::Running as i32).contains(&state);
    let node = tables.get_text::<Node>(&task.node_id)?;
    // A node gives its address back when its last task of the network ends, so then only the error
    // tells.
    let was_missing =
        task.status.as_ref().is_some_and(|status| status.err.contains(MISSING_ADDRESS_ERROR));
    let may_lack = starts && is_wanted(task) || was_missing;
    skep_allocator::network_without_address(node, task).filter(|_| may_lack)
}

/// Puts the failure of the slot's previous task before the `reason` of the task that restarts it.
pub fn after_failure(restart: &Restart<'_>, reason: Reason, now: SystemTime) -> Reason {
    let status = restart.failed.status.clone().unwrap_or_default();
    let mut cause = match status.state() {
        TaskState::Complete => Reason::with(
            "the last task exited with code 0",
            "if its command is meant to end, use a job or `--restart-condition on-failure`",
        ),
        state => ended("the last task", state, &status.err),
    };
    let wait = restart.due_at.duration_since(now).unwrap_or_default();
    let next = match wait.as_millis().div_ceil(1000) {
        0 => reason.text,
        seconds => format!("next attempt in {seconds} s"),
    };
    cause.text = format!("{}; {next}", cause.text);
    let hints: Vec<String> =
        reason.hints.into_iter().filter(|hint| !cause.hints.contains(hint)).collect();
    cause.hints.extend(hints);
    cause
}

fn ended(subject: &str, state: TaskState, err: &str) -> Reason {
    let what = if state == TaskState::Failed {
        format!("{subject} failed")
    } else {
        format!("its node rejected {subject}")
    };
    let text = if err.is_empty() { what } else { format!("{what}: {err}") };
    let hint = if err.contains(VXLAN_EXISTS_ERROR) {
        "another interface on its node had the network's VXLAN ID; run `ip link show type vxlan` there, \
         and `ip link delete NAME` if one is down and its name begins with vx-"
    } else if state == TaskState::Rejected {
        "it never ran, so it has no logs; the log of the engine on its node may say more"
    } else {
        LOGS_HINT
    };
    Reason::with(text, hint)
}

/// Explains why an ended task is not replaced. Returns `None` if it simply completed.
fn not_replaced(service: &Service, why: NoRestartReason) -> Option<Reason> {
    let why = match why {
        NoRestartReason::Done => return None,
        NoRestartReason::PolicyNone => {
            "its restart policy is none, so it is not replaced".to_owned()
        }
        NoRestartReason::AttemptsUsedUp(1) => {
            "it was restarted once; its restart policy does not allow more".to_owned()
        }
        NoRestartReason::AttemptsUsedUp(times) => {
            format!("it was restarted {times} times; its restart policy does not allow more")
        }
    };
    Some(Reason::with(why, format!("to start it again, run `{}`", restart_command(service))))
}

/// Returns the command that starts the tasks of a service again.
pub fn restart_command(service: &Service) -> String {
    let command = if is_scheduled(service) { "run" } else { "update --force" };
    format!("skep service {command} {}", names::service(service))
}

fn image(task: &Task) -> Option<&str> {
    Some(&task.container()?.image)
}
