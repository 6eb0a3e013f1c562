//! Which moves begin next. Runs when something that moves has changed, and regularly while anything
//! moves.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_objects::{
    service::{cron::as_job, is_global, is_job},
    task::{is_alive, state},
};
use skep_placement::stays_on_node;
use skep_proto::{
    ids::{NodeId, ServiceId},
    leaving::is_leaving,
    moves::{AtDeadline, Drain, MoveReason, TaskMove},
    swarmkit::{Node, Service, Task, TaskState, node_spec::Availability},
};
use skep_store::{By, Tables};

use super::{
    policy::{MovePolicy, ServiceMoves},
    slot::SlotMove,
};
use crate::{
    action::Action,
    reconcile_state::ReconcileState,
    task::{SlotId, slot_of, tasks_at},
    unix_micros::UnixMicros,
};

/// The shortest time between two plans: each reads every task of the services that move.
const PLAN_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The longest time between two plans while anything moves. Tasks of other slots, which moves wait
/// for, cause none.
const PLAN_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The delay before a move is retried if its new task did not start.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The state of task moves. It can be rebuilt from the store, except for the pauses after failed
/// moves.
#[derive(Default)]
pub(crate) struct Moves {
    /// Slots whose task must move, or has moved recently.
    slots: BTreeSet<SlotId>,
    /// Nodes that are being emptied.
    draining: BTreeSet<NodeId>,
    /// The time at which each failed move is retried.
    held: BTreeMap<SlotId, UnixMicros>,
    planned_at: UnixMicros,
    /// When to plan next.
    due_at: Option<UnixMicros>,
    /// The actions of the latest plan.
    pub actions: Vec<Action>,
}

impl Moves {
    /// Follows a task that is stored at this slot.
    pub(crate) fn observe_task(&mut self, at: SlotId, task: &Task, now: UnixMicros) {
        if is_alive(task) && (TaskMove::planned(task).is_some() || TaskMove::made(task).is_some()) {
            self.slots.insert(at);
            self.plan_soon(now);
        }
    }

    /// Follows a node.
    pub(crate) fn observe_node(&mut self, id: NodeId, node: Option<&Node>, now: UnixMicros) {
        let changed = if node.is_some_and(|node| Drain::of(node).is_some()) {
            self.draining.insert(id)
        } else {
            self.draining.remove(&id)
        };
        // The node's tasks may have moves that were cancelled.
        if changed || self.draining.contains(&id) {
            self.plan_soon(now);
        }
    }

    /// Returns when to plan next, if any task is moving.
    pub(crate) fn due_at(&self) -> Option<UnixMicros> {
        self.due_at
    }

    fn plan_soon(&mut self, now: UnixMicros) {
        let at = self.planned_at.after(PLAN_INTERVAL_MIN).max(now);
        self.due_at = Some(self.due_at.map_or(at, |due| due.min(at)));
    }
}

impl ReconcileState {
    /// Plans the next moves, if that is due.
    pub(crate) fn plan_moves(&mut self, tables: &Tables, now: UnixMicros) {
        if self.moves.due_at.is_none_or(|due| due > now) {
            return;
        }

        let mut plan = MovePlan {
            tables,
            now,
            services: BTreeMap::new(),
            leaving: BTreeMap::new(),
            actions: Vec::new(),
        };
        self.moves.held.retain(|_, until| *until > now);

        // Count the moves in progress and give up the failed ones, before new ones begin.
        let mut marked = Vec::new();
        let Moves { slots, held, .. } = &mut self.moves;
        slots.retain(|at| {
            let Some(service) = tables.get::<Service>(&at.service) else { return false };
            let delay = MovePolicy::of(service).delay;
            match SlotMove::of(tables, &tasks_at(tables, *at), delay, now) {
                SlotMove::None => return false,
                SlotMove::Planned(planned) => marked.push((*at, planned.reason)),
                SlotMove::Begun { from, .. } => *plan.leaving.entry(from).or_default() += 1,
                SlotMove::Failed => {
                    held.insert(*at, now.after(RETRY_DELAY));
                    plan.actions.push(Action::GiveUpMove(*at));
                }
            }
            true
        });
        marked.into_iter().for_each(|(at, reason)| plan.begin(at, reason));

        // Plan the moves off draining nodes.
        let mut next = now.after(PLAN_INTERVAL_MAX);
        for node in &self.moves.draining {
            let deadline = plan.empty(*node, &self.moves);
            next = deadline.map_or(next, |deadline| next.min(deadline));
        }

        self.moves.actions = plan.actions;
        self.moves.planned_at = now;
        let idle = self.moves.slots.is_empty() && self.moves.draining.is_empty();
        self.moves.due_at = (!idle).then_some(next);
    }
}

/// A plan in the making.
struct MovePlan<'a> {
    tables: &'a Tables,
    now: UnixMicros,
    services: BTreeMap<ServiceId, ServiceMoves>,
    /// How many tasks are moving away from each node.
    leaving: BTreeMap<NodeId, usize>,
    actions: Vec<Action>,
}

impl MovePlan<'_> {
    /// Begins a move, if the service lets it.
    fn begin(&mut self, at: SlotId, reason: MoveReason) {
        let Some(service) = self.tables.get::<Service>(&at.service) else { return };
        let moves = self
            .services
            .entry(at.service)
            .or_insert_with(|| ServiceMoves::of(self.tables, service, self.now));
        if moves.may_begin(at.slot).is_ok() {
            moves.begin(at.slot);
            self.actions.push(Action::Move { at, reason });
        }
    }

    /// Moves tasks away from a node, or ends that when it is empty or its deadline is over. Returns
    /// the deadline.
    fn empty(&mut self, id: NodeId, moves: &Moves) -> Option<UnixMicros> {
        let drain = Drain::of(self.tables.get::<Node>(&id)?)?;
        let deadline = drain.deadline.map(UnixMicros::from);
        if deadline.is_some_and(|deadline| deadline <= self.now) {
            let availability = match drain.at_deadline {
                AtDeadline::Drain => Availability::Drain,
                AtDeadline::Activate => Availability::Active,
            };
            self.actions.push(Action::EndDrain { node: id, availability });
            return None;
        }
        let (mut is_empty, mut staying) = (true, Vec::new());
        for task in
            self.tables.find::<Task>(By::Node(id)).filter(|task| is_alive(task) || is_leaving(task))
        {
            // Tasks without a service are standalone containers.
            let Some(service) = &self.tables.get_text::<Service>(&task.service_id).map(as_job)
            else {
                continue;
            };
            let stops_last = is_global(service) || stays_on_node(self.tables, task);
            is_empty &= stops_last && !is_job(service);
            if stops_last
                || is_job(service)
                || is_leaving(task)
                || TaskMove::planned(task).is_some()
            {
                continue;
            }
            if let (Ok(service_id), Some(slot)) = (service.id.parse(), slot_of(service, task)) {
                let runs = state(task) == TaskState::Running as i32;
                staying.push((runs, SlotId { service: service_id, slot }));
            }
        }
        if is_empty {
            let availability = Availability::Drain;
            self.actions.push(Action::EndDrain { node: id, availability });
            return None;
        }
        // Moving a task that does not run yet causes no downtime.
        staying.sort_unstable();
        let most = drain.max_parallel.map_or(usize::MAX, |max| max as usize);
        for (_, at) in staying.into_iter().filter(|(_, at)| !moves.held.contains_key(at)) {
            let leaving = self.leaving.get(&id).copied().unwrap_or(0);
            if leaving >= most {
                break;
            }
            let before = self.actions.len();
            self.begin(at, MoveReason::Drain);
            *self.leaving.entry(id).or_default() += self.actions.len() - before;
        }
        deadline
    }
}
