//! Planning of a whole service: which slots it should have, and which to fill, remove, reconcile or
//! update. Runs when the spec changes and when a leadership begins. Changes of single tasks do not
//! come here.

use std::{collections::HashSet, sync::Arc};

use skep_objects::{
    names,
    service::{cron::as_job, is_global, is_job, update_phase::UpdatePhase},
    task::{has_failed, id, is_wanted, state},
    volumes::{must_stop, of_slot, sticky::is_sticky},
};
use skep_placement::{sticky_slots, waits_for_node};
use skep_proto::{
    ids::{NodeId, ServiceId},
    prost_types::Timestamp,
    swarmkit::{Node, Service, Task, TaskState},
};
use skep_records::job_schedule::is_idle;
use skep_store::{By, Tables};
use skep_work::Activity;

use super::{
    canary::{self, CanaryUpdate},
    dirty::is_dirty,
    job_progress::JobProgress,
    last_good::on_excluded_node,
    nodes::{Eligibility, eligibility, is_eligible, is_unavailable, job_eligibility},
    occupants::{last_task, occupants},
    reconcile_state::{ReconcileState, TrackedService, Wake},
    replicated::{Occupied, scale},
    restart::node_of,
    slot::{is_unstarted_job_task, replicas, split_by_run},
    task::{Slot, SlotId, sort_by_age},
    unix_micros::UnixMicros,
    update::setup::UpdateSetup,
};

impl ReconcileState {
    /// Plans everything that is dirty.
    pub(super) fn plan(&mut self, tables: &Tables, now: Timestamp) {
        for service in std::mem::take(&mut self.removed) {
            let tasks = tables.find::<Task>(By::Service(service));
            self.orphan_tasks.extend(tasks.filter_map(|task| id(task)));
        }
        for node in std::mem::take(&mut self.changed_nodes) {
            self.plan_node(tables, node);
        }
        for service in std::mem::take(&mut self.dirty) {
            self.plan_service(tables, service, now);
        }
        self.plan_jobs(tables);
        self.plan_blocked(tables, now.into());
        self.plan_moves(tables, now.into());
        if std::mem::take(&mut self.history_cut) {
            self.plan_history(tables);
        }
    }

    /// Marks for pruning every slot that had a task before its current one.
    fn plan_history(&mut self, tables: &Tables) {
        let mut seen = HashSet::new();
        for task in tables.all::<Task>() {
            let Ok(service) = task.service_id.parse::<ServiceId>() else { continue };
            let slot = self.services.get(&service).and_then(|known| known.slot_of(task));
            let at = slot.map(|slot| SlotId { service, slot });
            self.prunable.extend(at.filter(|at| !seen.insert(*at)));
        }
    }

    /// Marks the slots that the node's change may affect.
    fn plan_node(&mut self, tables: &Tables, node: NodeId) {
        if is_unavailable(tables.get::<Node>(&node).map(|node| &**node)) {
            for task in tables.find::<Task>(By::Node(node)) {
                let Ok(service) = task.service_id.parse::<ServiceId>() else { continue };
                let Some(known) = self.services.get(&service) else { continue };
                let slot = known.slot_of(task);
                self.touched.extend(slot.map(|slot| SlotId { service, slot }));
            }
        }
        let globals = self.services.iter().filter(|(_, known)| known.global);
        let slots =
            globals.map(|(service, _)| SlotId { service: *service, slot: Slot::Node(node) });
        self.touched.extend(slots);
        // The share of canaries follows the nodes.
        let with_canaries =
            self.services.iter().filter(|(_, known)| known.global && known.has_canary);
        self.dirty.extend(with_canaries.map(|(service, _)| *service));
    }

    fn plan_service(&mut self, tables: &Tables, id: ServiceId, now: Timestamp) {
        // Removed meanwhile: that is the next commit's news.
        let Some(service) = &tables.get::<Service>(&id).map(as_job) else { return };
        let known = self.services.entry(id).or_insert_with(|| TrackedService::of(service));
        known.fill.clear();
        known.vacate.clear();
        known.revert.clear();
        // A service of swarm-cronjob becomes a job, or stops being one.
        (known.job, known.job_progress) = (is_job(service), None);
        let mut by_slot = tasks_by_slot(tables, id, service);
        let is_sticky = is_sticky(tables, service);
        let sticky = by_slot
            .iter()
            .filter(|(_, tasks)| is_sticky || tasks.iter().any(|task| waits_for_node(task)));
        self.unrecorded.extend(sticky.map(|(slot, _)| SlotId { service: id, slot: *slot }));
        let has_volumes = |spec| !of_slot(spec, 1).is_empty();
        if is_sticky && service.spec.as_ref().is_some_and(has_volumes) {
            // An older version has recorded slots without pinning their volumes.
            let recorded = sticky_slots::numbers(tables, names::service(service));
            self.unrecorded.extend(
                recorded.into_iter().map(|slot| SlotId { service: id, slot: Slot::Number(slot) }),
            );
        }
        let mut staying = Vec::new();
        if is_job(service) {
            for (_, tasks) in &mut by_slot {
                let (present, outdated) = split_by_run(service, std::mem::take(tasks));
                let leave = |t: &&Arc<Task>| t.desired_state < TaskState::Remove as i32;
                self.orphan_tasks.extend(
                    outdated.into_iter().filter(leave).filter_map(|t| skep_objects::task::id(t)),
                );
                *tasks = present;
            }
        }
        match (replicas(service), is_global(service)) {
            (Some(replicas), _) => {
                let occupied: Vec<Occupied<'_>> = by_slot
                    .iter()
                    .filter_map(|(slot, tasks)| match slot {
                        Slot::Number(slot) => Some((*slot, tasks.clone())),
                        Slot::Node(_) => None,
                    })
                    .collect();
                let scale = scale(tables, service, replicas, &occupied);
                known.fill.extend(scale.fill);
                known.vacate.extend(scale.vacate);
                staying = scale.keep;
                staying.sort_unstable();
            }
            (None, _) if is_idle(tables, service) => {}
            (None, true) => {
                let look = nodes_to_reconcile(tables, service, &by_slot);
                let slots = look.into_iter().map(Slot::Node);
                self.touched.extend(slots.map(|slot| SlotId { service: id, slot }));
                let member =
                    |node: &NodeId| eligibility_of(tables, service, *node) == Eligibility::Eligible;
                let on_members = |(slot, _): &(Slot, _)| match slot {
                    Slot::Node(node) => member(node).then_some(*slot),
                    Slot::Number(_) => None,
                };
                staying = by_slot.iter().filter_map(on_members).collect();
            }
            (None, false) => {
                known.job_progress = JobProgress::of(service);
                if let Some(job_progress) = &mut known.job_progress {
                    for (slot, tasks) in &by_slot {
                        if let Slot::Number(slot) = slot {
                            job_progress.update(*slot, tasks);
                        }
                    }
                    known.fill.extend(job_progress.next_slots().into_iter().map(Slot::Number));
                }
            }
        }
        let has_failed_update = UpdatePhase::of(service).has_failed();
        let is_down = |tasks: &[&Arc<Task>]| {
            let occupants = occupants(service, tasks);
            !occupants.is_empty()
                && occupants.iter().all(|task| state(task) != TaskState::Running as i32)
        };
        for (slot, tasks) in &by_slot {
            let at = SlotId { service: id, slot: *slot };
            if tasks.iter().any(|task| needs_reconcile(tables, task))
                || wanted(tasks) > 1
                || has_failed_update && is_down(tasks)
            {
                self.touched.insert(at);
            }
            if tasks.len() > 1 {
                self.prunable.insert(at);
            }
        }
        self.plan_update(tables, id, service, &by_slot, &staying, now.into());
        if self.services.get(&id).is_some_and(TrackedService::is_busy) {
            self.busy.insert(id);
        }
    }

    /// Starts or resumes an update, if a slot is outdated.
    fn plan_update(
        &mut self,
        tables: &Tables,
        id: ServiceId,
        service: &Service,
        by_slot: &[(Slot, Vec<&Arc<Task>>)],
        staying: &[Slot],
        now: UnixMicros,
    ) {
        let Some(known) = self.services.get_mut(&id) else { return };
        let canary = match CanaryUpdate::of(tables, service) {
            Ok(canary) => canary,
            // Without the step, it is unknown how many slots may have the new spec.
            Err(error) => {
                tracing::error!(failing = Activity::Orchestration.id(), service = %id, %error, "update is held");
                (known.update, known.has_canary) = (None, true);
                known.begin.clear();
                return;
            }
        };
        // The update of a canary step has only some of the slots.
        let had_canary = std::mem::replace(&mut known.has_canary, canary.is_some());
        let is_current = !had_canary
            && canary.is_none()
            && known.update.as_ref().is_some_and(|u| u.leads_to(service));
        if is_current {
            return;
        }
        (known.update, known.overlooked) = (None, false);
        known.begin.clear();
        if is_job(service) {
            return;
        }
        let mut step = canary.map(|canary| {
            let vacated: HashSet<&Slot> = known.vacate.iter().collect();
            let kept: Vec<_> = by_slot.iter().filter(|(slot, _)| !vacated.contains(slot)).collect();
            canary::slots::plan(tables, service, canary.limit(tables, service), &kept, staying)
        });
        known.revert.extend(step.iter_mut().flat_map(|step| step.revert.drain(..)));
        let is_updated = |slot: &Slot| {
            (staying.binary_search(slot).is_ok() || known.fill.binary_search(slot).is_ok())
                && step.as_ref().is_none_or(|step| step.canaries.binary_search(slot).is_ok())
        };
        let mut setup = UpdateSetup::new(tables, service, now);
        let new =
            if step.is_none() { new_nodes(tables, service, by_slot, now) } else { Vec::new() };
        for (slot, tasks) in by_slot {
            if is_updated(slot) && new.binary_search(slot).is_err() {
                setup.add_slot(*slot, tasks);
            }
        }
        new.into_iter().for_each(|slot| setup.add_new_slot(slot));
        let is_empty = |slot: &&Slot| {
            let at = by_slot.binary_search_by_key(*slot, |(slot, _)| *slot);
            !at.is_ok_and(|at| last_task(&by_slot[at].1).is_some())
        };
        if let Some(slot) = known.fill.iter().filter(|slot| is_updated(slot)).find(is_empty) {
            setup.add_empty(*slot);
        }
        known.update = setup.update();
        if known.update.is_some() {
            self.due_updates.insert(id);
        }
        if step.is_some_and(|step| step.is_unfinished) {
            self.wake_at(now.next_second(), Wake::Service(id));
        }
    }

    /// Updates the progress of jobs whose slots changed, and queues the next slots.
    fn plan_jobs(&mut self, tables: &Tables) {
        let ReconcileState { touched, services, busy, .. } = self;
        let mut next_slots = Vec::new();
        for at in touched.iter() {
            let (Slot::Number(slot), Some(known)) = (at.slot, services.get_mut(&at.service)) else {
                continue;
            };
            let Some(job_progress) = &mut known.job_progress else { continue };
            let mut tasks: Vec<&Arc<Task>> = tables
                .find::<Task>(By::Slot(at.service, slot))
                .filter(|task| task.job_iteration == job_progress.iteration)
                .collect();
            sort_by_age(&mut tasks);
            job_progress.update(slot, &tasks);
            if next_slots.last() != Some(&at.service) {
                next_slots.push(at.service);
            }
        }
        for service in next_slots {
            let Some(known) = services.get_mut(&service) else { continue };
            let Some(job_progress) = &mut known.job_progress else { continue };
            known.fill.extend(job_progress.next_slots().into_iter().map(Slot::Number));
            busy.extend(known.is_busy().then_some(service));
        }
    }
}

/// Returns all tasks of a service, grouped by slot in order, and oldest first within a slot.
pub(super) fn tasks_by_slot<'a>(
    tables: &'a Tables,
    id: ServiceId,
    service: &Service,
) -> Vec<(Slot, Vec<&'a Arc<Task>>)> {
    let mut tasks: Vec<(Slot, &Arc<Task>)> = tables
        .find::<Task>(By::Service(id))
        .filter_map(|task| Some((super::task::slot_of(service, task)?, task)))
        .collect();
    // The index has the slots in order already.
    tasks.sort_by_key(|(slot, _)| *slot);
    let mut by_slot: Vec<(Slot, Vec<&Arc<Task>>)> = Vec::new();
    for (slot, task) in tasks {
        match by_slot.last_mut() {
            Some((last, tasks)) if *last == slot => tasks.push(task),
            _ => by_slot.push((slot, vec![task])),
        }
    }
    by_slot.iter_mut().for_each(|(_, tasks)| sort_by_age(tasks));
    by_slot
}

/// Nodes that should have a task of the service and do not, or have one and should not.
fn nodes_to_reconcile(
    tables: &Tables,
    service: &Service,
    by_slot: &[(Slot, Vec<&Arc<Task>>)],
) -> Vec<NodeId> {
    let held = |node: NodeId| {
        let at = by_slot.binary_search_by_key(&Slot::Node(node), |(slot, _)| *slot);
        at.is_ok_and(|at| !occupants(service, &by_slot[at].1).is_empty())
    };
    let lacking = tables.all::<Node>().filter_map(|node| node.id.parse().ok()).filter(|node| {
        eligibility_of(tables, service, *node) == Eligibility::Eligible && !held(*node)
    });
    let unwanted = by_slot.iter().filter_map(|(slot, tasks)| match slot {
        Slot::Node(node) => match eligibility_of(tables, service, *node) {
            Eligibility::NodeRemoved => Some(*node),
            Eligibility::Ineligible if wanted(tasks) > 0 => Some(*node),
            _ => None,
        },
        Slot::Number(_) => None,
    });
    lacking.chain(unwanted).collect()
}

/// Returns the nodes that have no outdated task, in order, if old tasks on excluded nodes are
/// waiting for the result of the update. Without these nodes, the update might have no slot that
/// could fail.
fn new_nodes(
    tables: &Tables,
    service: &Service,
    by_slot: &[(Slot, Vec<&Arc<Task>>)],
    now: UnixMicros,
) -> Vec<Slot> {
    let waits = |(slot, tasks): &(Slot, Vec<&Arc<Task>>)| {
        wanted(tasks) > 0 && on_excluded_node(tables, service, *slot, tasks, now.into()).is_some()
    };
    if !is_global(service) || UpdatePhase::of(service).has_ended() || !by_slot.iter().any(waits) {
        return Vec::new();
    }
    let is_outdated =
        |task: &&Arc<Task>| is_wanted(task) && is_dirty(service, task, node_of(task, tables));
    let is_new = |slot: &Slot| {
        let at = by_slot.binary_search_by_key(slot, |(slot, _)| *slot);
        !at.is_ok_and(|at| by_slot[at].1.iter().any(is_outdated))
    };
    let eligible = tables.all::<Node>().filter(|node| is_eligible(service, node));
    let slots = eligible.filter_map(|node| node.id.parse().ok()).map(Slot::Node);
    let mut slots: Vec<Slot> = slots.filter(is_new).collect();
    slots.sort_unstable();
    slots
}

fn eligibility_of(tables: &Tables, service: &Service, node: NodeId) -> Eligibility {
    let node = tables.get::<Node>(&node).map(|node| &**node);
    if is_job(service) { job_eligibility(service, node) } else { eligibility(service, node) }
}

fn wanted(tasks: &[&Arc<Task>]) -> usize {
    tasks.iter().filter(|task| is_wanted(task)).count()
}

/// Returns whether the task's slot has to be reconciled. It does if the task is wanted and waits to
/// start, has failed, is on an unavailable node, must stop, or is an unstarted task of a job.
fn needs_reconcile(tables: &Tables, task: &Task) -> bool {
    let displaced = || !task.node_id.is_empty() && is_unavailable(node_of(task, tables));
    let waits = task.desired_state <= TaskState::Ready as i32;
    is_wanted(task)
        && (waits
            || has_failed(task)
            || displaced()
            || must_stop(task)
            || is_unstarted_job_task(task))
}
