//! A slot restarts with the last spec that ran well in it, until a task of a newer one has passed
//! its monitor time there. So a bad revision that was left alone does not take over at a reboot.
//!
//! The spec comes from a task, which the history keeps while it is needed. Specs are ordered by
//! their versions, and none counts that is older than the last one with a `proof`.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use rand::Rng;
use skep_objects::{
    service::{can_mix_endpoints, is_global, is_job, update_phase::UpdatePhase},
    settings::ServiceSettings,
    task::{
        ended_by_itself, id, is_wanted,
        slot_failures::failure_times,
        state,
        successor::{REPLACES_LABEL, predecessor},
        task_end::{creation_time, has_exited, is_recorded, run_time},
        task_source::TaskSource,
    },
};
use skep_proto::{
    skep::ProvenSpec,
    swarmkit::{Config, Network, Node, Secret, Service, ServiceSpec, Task, TaskState},
};
use skep_records::{ReadResult as _, image_updates, proven_spec};
use skep_store::{By, Tables};

use super::{
    canary::slots::UNTIL_CANARY_LABEL,
    change::Change,
    dirty::{has_same_containers, is_of_other_spec},
    nodes::{Eligibility, meets_constraints},
    occupants::{has_containers_of, retried_task},
    proof,
    restart::{may_restart, node_of},
    slot::{Decision, SlotState, is_being_prepared},
    task::Slot,
    unix_micros::UnixMicros,
    update::UpdatePlan,
};

/// The maximum number of other slots' tasks to read for one slot. Thousands of nodes may come back
/// at once.
const SAMPLE_MAX: usize = 200;

/// The maximum monitor time applied to tasks of earlier specs. A long monitor time in the new spec
/// must not bring back a revision from before the last one.
const EARLIER_MONITOR_MAX: Duration = Duration::from_secs(60);

/// The last task that ran well in a slot, where the service has another spec by now.
pub(super) struct LastGood<'a> {
    tables: &'a Tables,
    service: &'a Service,
    pub task: &'a Task,
}

/// The order of specs, the oldest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Revision {
    /// The spec that has proved itself.
    Proven,
    /// A spec of this version, which was written after that.
    Later(u64),
    /// The current spec. After a rollback, it has a lower version than those before it.
    Current,
}

/// How good a task is as the source of a slot's spec. The fields are compared in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    has_spec_worked: bool,
    revision: Revision,
    has_task_worked: bool,
}

/// Returns the task with the newest spec that ran well in a slot. `tasks` are all tasks of the
/// slot, oldest first. Also returns `None` if the record of the proven spec cannot be read, because
/// then any task may be too old.
pub(super) fn last_good_task<'a>(
    tables: &Tables,
    service: &Service,
    tasks: &[&'a Arc<Task>],
    now: SystemTime,
) -> Option<&'a Task> {
    let Ok(proven) = proven_spec::get(tables, &service.id) else { return None };
    let monitor = UpdatePlan::of(service).monitor;
    let mut best: Option<(Rank, &Task)> = None;
    // The versions of the later tasks that count: the highest, and the lowest that is not current.
    let (mut highest, mut returned_to) = (0, u64::MAX);
    for task in tasks.iter().rev().filter(|task| task.desired_state < TaskState::Remove as i32) {
        let is_superseded = highest > version(task);
        let Some(rank) = rank(service, proven.as_ref(), task, is_superseded, monitor, now) else {
            continue;
        };
        // A task can pass its monitor time while it stops, after the slot has returned to an older
        // spec. The slot must not change its spec at the next reboot because of that.
        let is_stopped = !is_wanted(task) && !ended_by_itself(task);
        if is_stopped && matches!(rank.revision, Revision::Later(version) if version > returned_to)
        {
            continue;
        }
        highest = highest.max(version(task));
        if task.spec_version != service.spec_version {
            returned_to = returned_to.min(version(task));
        }
        if best.is_none_or(|(best, _)| rank > best) {
            best = Some((rank, task));
        }
    }
    best.map(|(_, task)| task)
}

/// Ranks a task as the source of its slot's spec. Returns `None` if the slot must not return to
/// that spec. `is_superseded` means that a later task of the slot has a newer spec.
fn rank(
    service: &Service,
    proven: Option<&ProvenSpec>,
    task: &Task,
    is_superseded: bool,
    monitor: Duration,
    now: SystemTime,
) -> Option<Rank> {
    let ran = run_time(task, now);
    let is_current = task.spec_version == service.spec_version;
    let monitor = if is_current { monitor } else { monitor.min(EARLIER_MONITOR_MAX) };
    let has_task_worked = !ran.is_zero() && ran >= monitor;
    // An earlier task that was cut short is better than none.
    let has_not_failed =
        !is_current && !ran.is_zero() && !has_exited(task) && failure_times(task).is_empty();
    let is_later = proven.is_none_or(|proven| version(task) >= proven.later_version);
    let is_proven =
        proven.is_some_and(|proven| proof::has_containers(proven, task.spec.as_deref()));
    let revision = if has_task_worked && is_current && !is_superseded {
        Revision::Current
    } else if is_later && (has_task_worked || has_not_failed) {
        Revision::Later(version(task))
    } else if is_proven {
        Revision::Proven
    } else {
        return None;
    };
    Some(Rank { has_spec_worked: has_task_worked || is_proven, revision, has_task_worked })
}

fn version(task: &Task) -> u64 {
    task.spec_version.unwrap_or_default().index
}

/// Finds a task of the proven spec in another slot. This serves a node of a global service that
/// missed that spec, and a new slot in which the update has failed.
fn proven_task_elsewhere<'a>(tables: &'a Tables, service: &Service) -> Option<&'a Task> {
    let may_lack_it = is_global(service) || UpdatePhase::of(service).has_failed();
    if !may_lack_it || proof::is_recorded(tables, service) {
        return None;
    }
    let proven = proven_spec::get(tables, &service.id).unreadable_as_absent()?;
    let tasks = tables.find::<Task>(By::Service(service.id.parse().ok()?)).take(SAMPLE_MAX);
    tasks.map(|task| &**task).find(|task| {
        task.spec_version != service.spec_version
            && proof::has_containers(&proven, task.spec.as_deref())
    })
}

impl<'a> LastGood<'a> {
    /// Finds a slot's last good spec. Returns `None` if no task ran well, if the last good one has
    /// the current spec, or if its spec can no longer run.
    pub(super) fn of(
        tables: &'a Tables,
        service: &'a Service,
        tasks: &[&'a Arc<Task>],
        now: SystemTime,
    ) -> Option<LastGood<'a>> {
        let is_current = tasks.iter().all(|task| task.spec_version == service.spec_version);
        if is_job(service) || is_current && !UpdatePhase::of(service).has_failed() {
            return None;
        }
        let task = last_good_task(tables, service, tasks, now)
            .or_else(|| proven_task_elsewhere(tables, service))?;
        let good = LastGood { tables, service, task };
        let is_useful = good.is_outdated(good.task) && !good.differs_only_in_shared_ports();
        (is_useful && can_run_again(tables, good.task)).then_some(good)
    }

    /// Returns whether `other` is an outdated task with the same containers as the last good spec.
    pub(super) fn includes(&self, other: &Task) -> bool {
        has_same_containers(&other.spec, &self.task.spec) && self.is_outdated(other)
    }

    /// Returns the service with the last good spec as its previous spec.
    pub(super) fn service(&self) -> Service {
        let (task, service) = (self.task, self.service);
        if self.is_previous() {
            return service.clone();
        }
        // A task has the labels of the spec that it was made from.
        let spec = ServiceSpec {
            annotations: task.service_annotations.clone(),
            task: task.spec.clone(),
            endpoint: task.endpoint.as_ref().and_then(|endpoint| endpoint.spec.clone()),
            ..service.spec.clone().unwrap_or_default()
        };
        Service {
            previous_spec: Some(spec),
            previous_spec_version: task.spec_version,
            ..service.clone()
        }
    }

    /// Returns whether the two specs differ only in shared ports. A new task of the old spec would
    /// then get the service's ports, and be like any other.
    fn differs_only_in_shared_ports(&self) -> bool {
        let Some(spec) = &self.service.spec else { return false };
        let old = self.task.endpoint.as_ref().and_then(|endpoint| endpoint.spec.clone());
        !can_mix_endpoints(&old.unwrap_or_default(), &spec.endpoint.clone().unwrap_or_default())
            && has_same_containers(&self.task.spec, &spec.task)
    }

    fn is_previous(&self) -> bool {
        let previous = TaskSource::previous(self.service);
        previous.spec().is_some()
            && !is_of_other_spec(previous, self.task, node_of(self.task, self.tables))
    }

    fn is_outdated(&self, task: &Task) -> bool {
        is_of_other_spec(TaskSource::current(self.service), task, node_of(task, self.tables))
    }
}

/// Returns the last good task on a node that an update of a global service excludes while it also
/// changes the containers. The task stays until the update has completed, because the new
/// containers may fail.
pub(super) fn on_excluded_node<'a>(
    tables: &'a Tables,
    service: &'a Service,
    slot: Slot,
    tasks: &[&'a Arc<Task>],
    now: SystemTime,
) -> Option<LastGood<'a>> {
    let Slot::Node(node) = slot else { return None };
    if meets_constraints(TaskSource::current(service), tables.get::<Node>(&node)?)
        || !ServiceSettings::of_service(service).prepares_first()
    {
        return None;
    }
    let good = LastGood::of(tables, service, tasks, now)?;
    let is_in_use = tasks.iter().any(|task| is_wanted(task) && good.includes(task))
        || good.task.spec_version == service.previous_spec_version;
    (is_in_use && !has_same_containers(&good.task.spec, &service.spec.as_ref()?.task))
        .then_some(good)
}

/// Whether everything that the task's spec refers to still exists, and is still allowed.
fn can_run_again(tables: &Tables, task: &Task) -> bool {
    let Some(spec) = &task.spec else { return false };
    let has_files = spec.container().is_none_or(|container| {
        container.secrets.iter().all(|one| tables.get_text::<Secret>(&one.secret_id).is_some())
            && (container.configs.iter())
                .all(|one| tables.get_text::<Config>(&one.config_id).is_some())
    });
    has_files
        && spec.networks.iter().all(|one| tables.get_text::<Network>(&one.target).is_some())
        && matches!(skep_records::blocked::find(tables, task), Ok(None))
}

impl<'a> SlotState<'a> {
    pub(super) fn last_good(&self) -> Option<LastGood<'a>> {
        LastGood::of(self.tables, self.service, &self.tasks, self.now.try_into().ok()?)
    }

    /// Returns the task that must stay in the history, because the slot may need its spec.
    pub(super) fn needed_task(&self) -> Option<&'a Task> {
        let good = self.last_good()?;
        let wanted = self.wanted();
        let is_needed = !UpdatePhase::of(self.service).has_ended()
            || wanted.is_empty()
            || wanted.iter().any(|task| good.includes(task));
        is_needed.then_some(good.task)
    }

    /// Gives a slot in which nothing runs a task of its last good spec, if that is due. Returns
    /// whether that is all there is to do in this pass.
    pub(super) fn restart_last_good(
        &self,
        failed: &[&'a Arc<Task>],
        healthy: &[&'a Arc<Task>],
        eligibility: Eligibility,
        started: UnixMicros,
        rng: &mut dyn Rng,
        decision: &mut Decision,
    ) -> bool {
        if eligibility != Eligibility::Eligible
            || healthy.iter().any(|task| state(task) == TaskState::Running as i32)
        {
            return false;
        }
        let Some(good) = self.last_good() else { return false };
        if healthy.iter().any(|task| good.includes(task)) {
            return false;
        }
        let service = good.service();
        let mut slot =
            SlotState::read(self.tables, TaskSource::previous(&service), self.at, self.now);
        slot.tasks.retain(|task| good.includes(task));
        let mut restart = Decision::default();
        if let Some(old) = failed.iter().rfind(|task| good.includes(task)) {
            if !slot.replace_failed(&[old], &[], eligibility, started, rng, &mut restart) {
                return false;
            }
        } else if self.must_return(&good, failed, healthy)
            && slot.tasks.last().is_none_or(|last| may_restart(last, &slot.tasks))
        {
            self.wanted().iter().for_each(|task| restart.desire(task, TaskState::Shutdown));
            slot.create(TaskState::Ready, rng, &mut restart);
        } else {
            return false;
        }
        if let Some(Change::Create(task)) = restart.changes.last_mut() {
            if skep_records::canary::is_in_progress(self.tables, self.service)
                && healthy.iter().any(|other| !good.is_outdated(other))
            {
                let labels = &mut task.annotations.get_or_insert_default().labels;
                labels.insert(UNTIL_CANARY_LABEL.to_owned(), "true".to_owned());
            }
            // A successor may need the room of the restarted task, unless it has a node already.
            let successors =
                healthy.iter().filter(|new| predecessor(new).is_some() && !is_being_prepared(new));
            let label = |new| Some(Change::Label(id(new)?, REPLACES_LABEL, Some(task.id.clone())));
            decision.changes.extend(successors.filter_map(|new| label(new)));
            // The next pass handles the other tasks of the slot.
            decision.again(self.now.into());
        }
        decision.changes.extend(restart.changes);
        restart.recheck_at.into_iter().for_each(|at| decision.again(at));
        decision.in_progress = true;
        true
    }

    /// Whether a slot without a wanted task of its last good spec gets one. Until the update has
    /// failed, the new spec is tried again instead.
    fn must_return(
        &self,
        good: &LastGood<'_>,
        failed: &[&'a Arc<Task>],
        healthy: &[&'a Arc<Task>],
    ) -> bool {
        if is_global(self.service) && failed.is_empty() && self.is_vacant() {
            return self.must_return_with_node(good);
        }
        let finds_no_node = |task: &&Arc<Task>| {
            let has_error = task.status.as_ref().is_some_and(|status| !status.err.is_empty());
            has_error && state(task) <= TaskState::Pending as i32
        };
        // An upgrade or a takeover starts nothing in a slot that was at rest.
        let is_at_rest = failed.is_empty()
            && healthy.is_empty()
            && !self.tasks.last().is_some_and(|last| is_recorded(last));
        UpdatePhase::of(self.service).has_failed()
            && self.may_restore()
            && healthy.iter().all(finds_no_node)
            && !is_at_rest
    }

    fn may_restore(&self) -> bool {
        ServiceSettings::of_service(self.service).restores_last_good()
            && !image_updates::may_have_migrated(self.tables, self.service)
    }

    /// Returns whether a global service gets a task of its last good spec on a node that has come
    /// back.
    fn must_return_with_node(&self, good: &LastGood<'_>) -> bool {
        let is_later = |task: &&Arc<Task>| {
            creation_time(task) > creation_time(good.task) && !good.includes(task)
        };
        let has_missed_revisions = !good.is_previous() && !self.tasks.iter().any(is_later);
        if has_missed_revisions || skep_records::canary::is_in_progress(self.tables, self.service) {
            return false;
        }
        let phase = UpdatePhase::of(self.service);
        // A change of the service gives the slot new attempts with the current containers.
        if !phase.has_failed() && retried_task(self.service, &self.tasks).is_some() {
            return false;
        }
        let has_failed_here = |task: &&Arc<Task>| {
            has_containers_of(self.service, task)
                && (has_exited(task) || !failure_times(task).is_empty())
        };
        if self.tasks.iter().any(has_failed_here) {
            return self.may_restore();
        }
        phase.has_failed() || !self.has_worked_elsewhere()
    }

    /// Whether a task with the current containers has passed its monitor time. An update skips the
    /// nodes that are down, so it can complete without one.
    fn has_worked_elsewhere(&self) -> bool {
        let (monitor, now) = (UpdatePlan::of(self.service).monitor, UnixMicros::from(self.now));
        let spec = self.service.spec.as_ref().and_then(|spec| spec.task.clone());
        let mut tasks = self.tables.find::<Task>(By::Service(self.at.service)).take(SAMPLE_MAX);
        tasks.any(|task| {
            run_time(task, now.into()) > monitor && has_same_containers(&task.spec, &spec)
        })
    }
}
