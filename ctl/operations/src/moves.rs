//! Lists the tasks that move to other nodes, and waits until they have moved.

use std::{collections::BTreeSet, time::Duration};

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    resolve::resolve,
};
use skep_deployer::convergence::{PROGRESS_DEADLINE, configured_pause};
use skep_input::duration::duration_text;
use skep_objects::service::is_job;
use skep_proto::{
    moves::Drain,
    skep::{DeadlineAction, ListMovesRequest, ListMovesResponse, NodeDrain, TaskMove},
    swarmkit::{Node, Service},
};
use tokio::time::Instant;

/// The answer only adds details to other output, so the timeout is short.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Waiting tasks that are named while a command waits; the others are counted.
const TASKS_NAMED_MAX: usize = 5;

/// Lists the moves of those `nodes` that are being drained. The result is empty if the leader does
/// not answer.
pub async fn drains(connection: &Connection, nodes: &[Node]) -> ListMovesResponse {
    let emptied = nodes.iter().filter(|node| Drain::of(node).is_some());
    let node_ids: Vec<String> = emptied.map(|node| node.id.clone()).collect();
    if node_ids.is_empty() {
        return ListMovesResponse::default();
    }
    let request = ListMovesRequest { node_ids, service_ids: Vec::new() };
    let limit = ANSWER_TIMEOUT.min(connection.timeout());
    let reply = connection.moves().list_moves(connection.request_within(request, limit)).await;
    reply.map(tonic::Response::into_inner).unwrap_or_default()
}

fn drain_of<'l>(listing: &'l ListMovesResponse, node: &str) -> Option<&'l NodeDrain> {
    listing.nodes.iter().find(|drain| drain.node_id == node && drain.draining)
}

/// Formats how many tasks remain on a draining node: "12 tasks left". Empty for other nodes.
pub fn tasks_left(listing: &ListMovesResponse, node: &str) -> String {
    drain_of(listing, node).map(|drain| count(drain.tasks_left)).unwrap_or_default()
}

fn count(tasks: u64) -> String {
    if tasks == 1 { "1 task left".into() } else { format!("{tasks} tasks left") }
}

/// Describes the drain of a node as JSON for `inspect`. Null if the node is not draining.
pub fn drain_value(listing: &ListMovesResponse, node: &str) -> Value {
    let Some(drain) = drain_of(listing, node) else { return Value::Null };
    let moves = listing.moves.iter().filter(|task| task.node_id == node);
    let task = |task: &TaskMove| json!({ "TaskID": task.task_id, "Name": name(task), "WaitsFor": task.waits_for });
    json!({
        "TasksLeft": drain.tasks_left,
        "Deadline": drain.deadline.as_ref().map(ToString::to_string),
        "AtDeadline": match drain.at_deadline() {
            DeadlineAction::Drain => "drain",
            DeadlineAction::Activate => "activate",
        },
        "MaxParallel": drain.max_parallel,
        "Tasks": moves.map(task).collect::<Vec<_>>(),
    })
}

fn name(task: &TaskMove) -> String {
    match task.slot {
        0 => format!("{}.{}", task.service_name, task.hostname),
        slot => format!("{}.{slot}", task.service_name),
    }
}

/// Lists moves for a wait, and shows on standard error what they wait for.
pub struct MoveProgress<'c> {
    connection: &'c Connection,
    request: ListMovesRequest,
    quiet: bool,
    /// The lines that were printed already.
    shown: BTreeSet<String>,
    left: u64,
    /// The fewest moves that were left, and since when.
    moves_min: u64,
    progress_at: Instant,
}

impl<'c> MoveProgress<'c> {
    pub fn new(connection: &'c Connection, request: ListMovesRequest, quiet: bool) -> Self {
        let shown = BTreeSet::new();
        MoveProgress {
            connection,
            request,
            quiet,
            shown,
            left: 0,
            moves_min: u64::MAX,
            progress_at: Instant::now(),
        }
    }

    /// Fails if no task has moved within the progress deadline. Configured pauses and jobs do not
    /// count, and a drain with a deadline ends by itself.
    pub async fn check_deadline(&mut self, listing: &ListMovesResponse) -> Result<(), Failure> {
        if listing.moves_total < self.moves_min
            || listing.nodes.iter().any(|node| node.deadline.is_some())
        {
            (self.moves_min, self.progress_at) = (listing.moves_total, Instant::now());
        }
        let Some(overdue) = self.progress_at.elapsed().checked_sub(PROGRESS_DEADLINE) else {
            return Ok(());
        };
        for id in BTreeSet::from_iter(listing.moves.iter().map(|task| &task.service_id)) {
            // The next listing tells if the service or the leader is gone.
            let Ok(service) = resolve::<Service>(self.connection, id).await else { return Ok(()) };
            if is_job(&service) || overdue < configured_pause(&service.spec.unwrap_or_default()) {
                return Ok(());
            }
        }
        let waiting = listing.moves.iter().take(TASKS_NAMED_MAX);
        let causes: String =
            waiting.map(|task| format!("{}: {}; ", name(task), task.waits_for)).collect();
        let deadline = duration_text(PROGRESS_DEADLINE);
        Err(Failure::Paused(
            one_line(&format!(
                "no task has moved for {deadline}; {causes}the managers keep trying"
            ))
            .to_string(),
        ))
    }

    /// Returns the state of the moves.
    pub async fn list(&self) -> Result<ListMovesResponse, Failure> {
        let request = self.connection.request(self.request.clone());
        let reply = self.connection.moves().list_moves(request).await;
        Ok(reply.map_err(Failure::call("follow the moves"))?.into_inner())
    }

    /// Shows how many tasks are left, and what some of them wait for, as far as that is new.
    pub fn show(&mut self, left: u64, moves: &[TaskMove]) {
        if self.quiet {
            return;
        }
        if left != self.left {
            eprintln!("overall progress: {}", count(left));
            self.left = left;
        }
        // A task that is already starting is shown only if it has an error, which follows its
        // state.
        let waits = |task: &&TaskMove| {
            if task.begun { task.waits_for.contains(": ") } else { !task.waits_for.is_empty() }
        };
        for task in moves.iter().filter(waits).take(TASKS_NAMED_MAX) {
            let line = format!("{} waits: {}", name(task), one_line(&task.waits_for));
            if self.shown.insert(line.clone()) {
                eprintln!("{line}");
            }
        }
    }
}
