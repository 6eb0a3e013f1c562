//! Explains why the tasks of a service are not running. A pure function of the stored objects.
//!
//! It applies the scheduler's rules to the same objects and does not use the running scheduler, so
//! every up-to-date manager gives the same answer. It reads every task, because free resources
//! depend on them.

mod moved;
mod reach;
mod reason;
mod subject;

use std::{collections::HashMap, sync::Arc, time::SystemTime};

use skep_objects::{
    names,
    service::cron::as_job,
    task::{is_alive, is_wanted, state, successor::predecessor},
};
use skep_orchestrator::{MoveReport, predecessors, restart_of};
use skep_placement::waits_for_data;
use skep_proto::{
    skep::{ExplainResponse, PlacementExplanation, TaskExplanation},
    sticky::{pinned_node, required_node},
    swarmkit::{Node, Task, TaskState},
};
use skep_scheduler::{
    GroupKey, GroupSpec, NodeIndex, STOP_FIRST, SchedulerState, explain_placement,
    waits_for_predecessor, without_tasks,
};
use skep_store::{Object as _, Tables};

use crate::{networks, workloads};
pub use reach::reach;
pub use subject::Subject;

/// Tasks listed in one answer.
const TASKS_LISTED_MAX: usize = 200;

/// Explains.
pub fn explain(tables: &Tables, subject: &Subject, now: SystemTime) -> ExplainResponse {
    let service = subject.service(tables);
    let mut tasks = subject.tasks(tables);
    let total = tasks.len() as u64;
    tasks.sort_by_key(|task| (urgency(task), task.slot, task.id.clone()));
    tasks.truncate(TASKS_LISTED_MAX);

    let mut explained = Explained {
        tables,
        now,
        state: SchedulerState::load(tables, now),
        placements: Vec::new(),
        seen: HashMap::new(),
        advice: HashMap::new(),
        moves: MoveReport::new(tables, now.into()),
    };
    let tasks = tasks.into_iter().map(|task| explained.task(task)).collect();

    let mut notes =
        service.map(|service| subject::notes(tables, &as_job(service))).unwrap_or_default();
    notes.extend(service.and_then(|service| reach(&explained.state, service)));
    notes.extend(
        service.into_iter().flat_map(|service| workloads::notes::of_service(tables, service, now)),
    );

    ExplainResponse {
        service_id: service.map(|s| s.id.clone()).unwrap_or_default(),
        service_name: service.map(|s| names::service(s).to_owned()).unwrap_or_default(),
        notes,
        tasks,
        tasks_total: total,
        placements: explained.placements,
    }
}

/// Returns the sort key of a task. Tasks that wait for a node come first, then failed or rejected
/// ones, then starting ones, and last those that run or are done.
fn urgency(task: &Task) -> u8 {
    match state(task) {
        state if state <= TaskState::Pending as i32 => 0,
        state if [TaskState::Failed, TaskState::Rejected].map(|s| s as i32).contains(&state) => 1,
        state if state < TaskState::Running as i32 => 2,
        _ => 3,
    }
}

/// An answer in the making.
struct Explained<'a> {
    tables: &'a Tables,
    now: SystemTime,
    state: SchedulerState,
    placements: Vec<PlacementExplanation>,
    /// The index in `placements` of the explanation for the tasks of a group, by the node that they
    /// require, if any.
    seen: HashMap<(GroupKey, Option<NodeIndex>), u32>,
    /// Advice for tasks that wait for addresses, by their networks. Cached, because it reads every
    /// task.
    advice: HashMap<Vec<String>, Vec<String>>,
    moves: MoveReport<'a>,
}

impl Explained<'_> {
    fn task(&mut self, task: &Arc<Task>) -> TaskExplanation {
        let status = task.status.clone().unwrap_or_default();
        let node = self.tables.get_text::<Node>(&task.node_id);
        let (mut reason, placement) = match self.placement(task) {
            Some(at) => (self.waiting(task, at), at),
            None => (self.elsewhere(task), 0),
        };

        // More specific reasons replace or extend the general one.
        if let Some(hints) =
            workloads::notes::data_hints(self.tables, task).filter(|_| !status.err.is_empty())
        {
            reason.text.clone_from(&status.err);
            reason.hints.extend(hints);
        }
        if let Some(restart) = restart_of(self.tables, task) {
            reason = reason::after_failure(&restart, reason, self.now);
        }
        if state(task) == TaskState::Pending as i32
            && is_wanted(task)
            && let Some(text) = skep_records::blocked::reason(self.tables, task)
        {
            reason = reason::Reason { text, hints: Vec::new() };
        }
        if is_alive(task) && waits_for_data(task) {
            reason = reason::Reason { text: status.err.clone(), hints: Vec::new() };
        }
        if predecessor(task).is_some() && is_alive(task) {
            reason.text.push_str("; the old task keeps running meanwhile");
            let name =
                task.service_annotations.as_ref().map_or("", |annotations| &annotations.name);
            reason.hints.push(format!("to undo the update, run `skep service rollback {name}`"));
        }

        TaskExplanation {
            task_id: task.id.clone(),
            slot: task.slot,
            node_id: task.node_id.clone(),
            hostname: node.map_or("", |node| names::hostname(node)).to_owned(),
            state: status.state,
            desired_state: task.desired_state,
            since: status.timestamp,
            reason: reason.text,
            hints: reason.hints,
            message: status.message,
            err: status.err,
            placement,
        }
    }

    /// Returns the index in `placements` of the explanation for a task that waits for a node, and
    /// adds the explanation if it is new.
    fn placement(&mut self, task: &Task) -> Option<u32> {
        // Hints about other nodes would mislead for a task that is pinned, unless its new spec is
        // the obstacle.
        let looks = state(task) == TaskState::Pending as i32
            && is_wanted(task)
            && (pinned_node(task).is_none() || predecessor(task).is_some());
        let id = task.id.parse().ok().filter(|_| looks)?;
        let only = match required_node(task) {
            Some(node) => Some(self.state.nodes().index_of(&node)?),
            None => None,
        };
        let key = GroupKey::of(task, id);
        let Explained { tables, now, state, placements, seen, .. } = self;
        Some(*seen.entry((key, only)).or_insert_with(|| {
            // A successor may use the room of the task that it replaces.
            let shared = predecessor(task).and_then(|old| tables.get::<Task>(&old).cloned());
            let mut placement = without_tasks(state, shared.as_slice(), *now, |state| {
                explain_placement(state, &GroupSpec::of(task, key), only)
            });
            if placement.nodes_suitable == 0
                && waits_for_predecessor(state, task, &predecessors(tables, task), *now)
            {
                placement.hints.insert(0, STOP_FIRST.to_owned());
            }
            placements.push(placement);
            u32::try_from(placements.len()).unwrap_or(u32::MAX)
        }))
    }

    /// Explains a task that is not waiting for a node.
    fn elsewhere(&mut self, task: &Task) -> reason::Reason {
        let mut reason = reason::reason(self.tables, task, self.now);
        if let Some(moved) = moved::moved(self.tables, &mut self.moves, task) {
            reason.text = format!("{}; {moved}", reason.text);
        }
        let networks: Vec<String> = if state(task) == TaskState::New as i32 && is_wanted(task) {
            let networks = task.spec.iter().flat_map(|spec| &spec.networks);
            networks.map(|network| network.target.clone()).collect()
        } else if let Some(network) = reason::network_without_address(self.tables, task) {
            let name = network.name().unwrap_or_default();
            let lacks = format!("its node waits for an address in network {name}");
            reason.text =
                format!("{lacks}, and cannot start the task without one; {}", reason.text);
            vec![network.id.clone()]
        } else {
            Vec::new()
        };
        let Explained { tables, advice, .. } = self;
        let sentences =
            advice.entry(networks).or_insert_with_key(|ids| networks::advice(tables, ids));
        reason.hints.splice(0..0, sentences.iter().cloned());
        reason
    }

    fn waiting(&self, task: &Task, at: u32) -> reason::Reason {
        let Some(placement) = self.placements.get(at as usize - 1) else {
            return reason::Reason::default();
        };
        let text = match (placement.nodes_suitable, task.node_id.as_str()) {
            (0, "") => placement.summary.clone(),
            (0, _) => format!("its node cannot run it ({})", placement.summary),
            (1, "") => "a node is suitable; the task will be scheduled soon".to_owned(),
            (suitable, "") => {
                format!("{suitable} nodes are suitable; the task will be scheduled soon")
            }
            (_, _) => "its node can run it; the task will start soon".to_owned(),
        };
        reason::Reason { text, hints: placement.hints.clone() }
    }
}
