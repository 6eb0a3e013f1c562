//! The transactions that empty a machine before it stops, and undo that afterwards.
//!
//! 1. The node is paused, and tasks without data move as in `skep node drain`.
//! 2. When none is left that another node could take, the node is drained. The remaining tasks
//!    leave the proxies, and stop with their full time. Those with data wait for the node.
//! 3. When the machine is back, the node gets its former availability, unless an operator has set
//!    another one meanwhile ([`skep_records::reboots::keep_availability`]).

use std::{collections::BTreeSet, sync::Arc};

use skep_control::control::{errors::ControlError, wanted};
use skep_objects::{
    names::hostname,
    node::{constraint::Constraints, is_drained, is_lost, machines},
    service::{cron::as_job, is_global, is_job},
    settings::ServiceSettings,
    task::{
        is_alive, is_on_worker,
        stop_time::{ENGINE_DEFAULT, StopTime},
    },
};
use skep_placement::{stays_on_node, update_task, waits_for_node};
use skep_proto::{
    moves::{DRAIN_LABEL, Drain},
    pairing::{self, ENGINE_LABEL},
    prost_types::Timestamp,
    skep::{EmptyMachineRequest, MachineStop},
    sticky::pinned_node,
    swarmkit::{Node, Service, Task, TaskState, node_spec::Availability},
};
use skep_records::{reboots::open_stop, save};
use skep_scheduler::placement::node_accepts_tasks;
use skep_store::{By, Tables, Tx};
use tonic::Status;
use tracing::info;

use crate::Maintenance;

/// How long after the start of a shutdown a cloud provider powers the machine off.
const SHUTDOWN_SECONDS: i64 = 90;
/// The time for tasks to move while a shutdown waits. Those with data get their signal after it.
const SHUTDOWN_MOVE_SECONDS_MIN: i64 = 10;
const SHUTDOWN_MOVE_SECONDS_MAX: i64 = 30;
/// The time for an engine to kill a task after its grace period, and to report that.
const KILL_SECONDS: i64 = 20;
/// The time for an empty machine to be back.
pub const RETURN_SECONDS: i64 = 10 * 60;
/// The time for an engine to be back, if its machine keeps running.
const ENGINE_RETURN_SECONDS: i64 = 60;
/// The maximum number of services recorded for a stop. No machine runs this many.
const SERVICES_MAX: usize = 2_000;

impl Maintenance {
    /// Begins or continues the stop of a daemon's machine. Returns whether it may shut down.
    pub(crate) async fn empty(
        &self,
        daemon_id: &str,
        request: &EmptyMachineRequest,
    ) -> Result<bool, Status> {
        self.write(|tx| {
            let daemon = wanted::<Node>(tx, daemon_id)?;
            let node_id = pairing::label(daemon, ENGINE_LABEL).unwrap_or(daemon_id).to_owned();
            let spare = SHUTDOWN_SECONDS - stop_seconds(tx, wanted::<Node>(tx, &node_id)?);
            let move_seconds = spare.clamp(SHUTDOWN_MOVE_SECONDS_MIN, SHUTDOWN_MOVE_SECONDS_MAX);
            begin(tx, &node_id, request, move_seconds)?;
            advance(tx, &node_id)
        })
        .await
    }
}

/// Begins the stop of a machine, unless it has begun.
pub fn begin(
    tx: &mut Tx,
    node_id: &str,
    &EmptyMachineRequest { run_id, will_return, is_engine_only }: &EmptyMachineRequest,
    move_seconds: i64,
) -> Result<(), ControlError> {
    check_managers(tx)?;
    let node = wanted::<Node>(tx, node_id)?.clone();
    let now = tx.now().seconds;
    // A machine may stop again before it has got its availability back.
    let (availability, drain_label) = match open_stop(tx, node_id)? {
        Some(stop) if stop.run_id == run_id => return Ok(()),
        Some(stop) => (stop.availability, stop.drain_label),
        None => (
            node.spec.as_ref().map_or(0, |spec| spec.availability),
            pairing::label(&node, DRAIN_LABEL).map(str::to_owned),
        ),
    };
    let services: BTreeSet<_> = tasks(tx, &node).map(|task| task.service_id.clone()).collect();
    let stop = MachineStop {
        node_id: node_id.to_owned(),
        run_id,
        will_return,
        is_engine_only,
        availability,
        drain_label,
        service_ids: services.into_iter().take(SERVICES_MAX).collect(),
        began_at: now,
        return_by: now + move_seconds + stop_seconds(tx, &node) + RETURN_SECONDS,
        ..Default::default()
    };
    if !is_drained(&node) {
        let deadline = Some(Timestamp { seconds: now + move_seconds, nanos: 0 });
        let drain = Drain { deadline, ..Drain::default() };
        set_availability(tx, &node, Availability::Pause.into(), Some(drain.to_string()))?;
    }
    info!(node = hostname(&node), "emptying a machine before it stops");
    Ok(save(tx, &stop)?)
}

/// Fails while a manager could not end a stop.
pub fn check_managers(tables: &Tables) -> Result<(), ControlError> {
    skep_objects::node::stock_manager(tables).map_or(Ok(()), |manager| {
        Err(ControlError::Precondition(format!(
            "manager {} is a stock manager; finish the takeover, or demote it first",
            hostname(manager)
        )))
    })
}

/// Takes the next step of an open stop. Returns whether the machine is empty.
pub fn advance(tx: &mut Tx, node_id: &str) -> Result<bool, ControlError> {
    let Some(old) = open_stop(tx, node_id)? else { return Ok(false) };
    let node = wanted::<Node>(tx, node_id)?.clone();
    let (mut stop, now) = (old.clone(), tx.now().seconds);
    if was_reactivated(&node) {
        return Ok(save(tx, &MachineStop { returned_at: now, ..stop }).map(|()| false)?);
    }
    // The moves end when the node is drained at their deadline, is lost, or has no task left that
    // another node could take. The remaining tasks then get their time to stop.
    let was_moving = stop.stop_by == 0;
    if was_moving && (is_drained(&node) || is_lost(&node) || !has_movable_task(tx, &node)) {
        stop.stop_by = now + stop_seconds(tx, &node);
        set_availability(tx, &node, Availability::Drain.into(), None)?;
    }
    // The machine counts as empty when its tasks have stopped or have had their time. A lost node
    // cannot report that they have stopped.
    let is_stopping = stop.stop_by != 0 && !stop.is_empty;
    let is_over = now >= stop.stop_by || is_lost(&node) || tasks(tx, &node).next().is_none();
    if is_stopping && is_over {
        stop.is_empty = true;
        let seconds = if stop.is_engine_only { ENGINE_RETURN_SECONDS } else { RETURN_SECONDS };
        stop.return_by = now + seconds;
    }
    if stop != old {
        save(tx, &stop)?;
    }
    Ok(stop.is_empty)
}

/// Gives a stopped machine its availability back.
pub fn end(tx: &mut Tx, node_id: &str) -> Result<(), ControlError> {
    let Some(stop) = open_stop(tx, node_id)? else { return Ok(()) };
    let node = tx.get_text::<Node>(node_id).cloned();
    // A node that was removed, or that the operator has drained, will not take its tasks back.
    let stays_empty = node.is_none()
        || stop.drain_label.is_some()
        || stop.availability == Availability::Drain as i32;
    if let Some(node) = node.filter(|node| !was_reactivated(node)) {
        set_availability(tx, &node, stop.availability, stop.drain_label.clone())?;
        info!(node = hostname(&node), "the stop of a machine has ended");
    }
    save(tx, &MachineStop { returned_at: tx.now().seconds, ..stop })?;
    if stays_empty { release_tasks(tx, node_id) } else { Ok(()) }
}

/// Returns whether the node is no longer drained or draining, as its stop has left it. That
/// availability stays. A stock leader accepts such a change without ending the stop.
fn was_reactivated(node: &Node) -> bool {
    !is_drained(node) && Drain::of(node).is_none()
}

/// Lets the tasks that waited only because of the stop start on another node.
fn release_tasks(tx: &mut Tx, node_id: &str) -> Result<(), ControlError> {
    let waiting: Vec<Arc<Task>> = tx
        .find::<Task>(By::TaskState(TaskState::Pending))
        .filter(|task| waits_for_node(task))
        .filter(|task| pinned_node(task).is_some_and(|node| node.as_str() == node_id))
        .cloned()
        .collect();
    for task in &waiting {
        update_task(tx, task)?;
    }
    Ok(())
}

fn set_availability(
    tx: &mut Tx,
    old: &Node,
    availability: i32,
    drain_label: Option<String>,
) -> Result<(), ControlError> {
    let mut node = old.clone();
    node.spec.get_or_insert_default().availability = availability;
    let labels = pairing::labels_mut(&mut node);
    labels.remove(DRAIN_LABEL);
    labels.extend(drain_label.map(|text| (DRAIN_LABEL.to_owned(), text)));
    if node.spec != old.spec {
        tx.update(node)?;
    }
    Ok(())
}

/// Returns the service tasks on the node that have not ended.
pub fn tasks<'t>(tables: &'t Tables, node: &Node) -> impl Iterator<Item = &'t Task> + use<'t> {
    let id = node.id.parse().into_iter();
    let all = id.flat_map(|id| tables.find::<Task>(By::Node(id))).map(|task| &**task);
    all.filter(|task| is_on_worker(task) && !task.service_id.is_empty())
}

fn has_movable_task(tables: &Tables, node: &Node) -> bool {
    tasks(tables, node).any(|task| is_alive(task) && can_move(tables, task))
}

/// Whether another node could take the task now.
fn can_move(tables: &Tables, task: &Task) -> bool {
    let Some(service) = tables.get_text::<Service>(&task.service_id).map(as_job) else {
        return false;
    };
    // A global service has its tasks on the other nodes already, and a job runs to its end.
    if is_global(&service) || is_job(&service) {
        return false;
    }
    // A task with data waits for its node.
    if stays_on_node(tables, task) {
        return false;
    }
    let constraints = task.spec.as_deref().map(Constraints::of).unwrap_or_default();
    machines(tables).any(|other| node_accepts_tasks(other) && constraints.matches(other))
}

/// Returns the seconds that the node's slowest task may take to leave the proxies and stop.
fn stop_seconds(tables: &Tables, node: &Node) -> i64 {
    let time = |task: &Task| {
        let service = tables.get_text::<Service>(&task.service_id);
        let leaving = service.and_then(|service| {
            ServiceSettings::of_service(service).leaving_time().unwrap_or_default()
        });
        let stop_time = task.spec.as_deref().and_then(StopTime::of);
        leaving.unwrap_or_default() + stop_time.map_or(ENGINE_DEFAULT, |time| time.grace_period)
    };
    tasks(tables, node).map(time).max().unwrap_or_default().as_secs().cast_signed() + KILL_SECONDS
}
