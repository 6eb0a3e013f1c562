//! Canary updates: only a share of the slots gets the new spec, until that is promoted.
//!
//! The stable spec is the service's previous spec, so every kind of rollback returns to it. A slot
//! is a canary if it holds a task of the new spec. All other slots are reconciled against the
//! stable spec, so crashes and scaling spread nothing.
//!
//! `begin` decides whether a new spec starts a canary, `slots` chooses its slots, and `commands`
//! promotes and aborts. The supervisor of updates judges the canaries.

mod begin;
mod commands;
pub(crate) mod slots;

use std::sync::Arc;

use skep_objects::{
    service::{
        canary::CanaryPolicy, cron::as_job, is_being_updated, is_global, update_phase::UpdatePhase,
    },
    settings::ServiceSettings,
    task::task_source::TaskSource,
};
use skep_proto::{
    canary::STEP_MESSAGE,
    prost_types::Timestamp,
    skep::Canary,
    swarmkit::{Node, Service, update_status::UpdateState},
};
use skep_records::{ReadError, RecordError};
use skep_store::{Tables, Tx};

pub(crate) use self::commands::abort_with_stack;
pub use self::{
    begin::{BeginError, begin},
    commands::{abort, of_stack, promote},
};
use crate::{
    last_good::{last_good_task, on_excluded_node},
    nodes::is_eligible,
    proof,
    slot::replicas,
    task::{SlotId, tasks_at},
    unix_micros::UnixMicros,
};

/// A canary update in progress.
#[derive(Clone, Debug)]
pub struct CanaryUpdate {
    /// The stored progress.
    pub record: Canary,
    /// The policy in the labels.
    pub policy: CanaryPolicy,
}

impl CanaryUpdate {
    /// Reads the canary update of a service, if it has one.
    pub fn of(tables: &Tables, service: &Service) -> Result<Option<CanaryUpdate>, ReadError> {
        let Some(record) = skep_records::canary::get(tables, service)? else { return Ok(None) };
        let policy = ServiceSettings::of_service(service).canary_policy().ok().flatten();
        Ok(policy.map(|policy| CanaryUpdate { record, policy }))
    }

    /// Returns how many slots are canaries at the current step.
    pub fn limit(&self, tables: &Tables, service: &Service) -> usize {
        let tasks = match replicas(service) {
            Some(replicas) => usize::try_from(replicas).unwrap_or(usize::MAX),
            None => tables.all::<Node>().filter(|node| is_eligible(service, node)).count(),
        };
        self.policy.canaries(self.record.step, tasks)
    }

    /// Formats the message for the update status: the current step, followed by `detail`.
    pub(crate) fn message(&self, detail: &str) -> String {
        let steps = self.policy.steps();
        format!(
            "{STEP_MESSAGE}{} of {steps}: {detail}",
            self.record.step.saturating_add(1).min(steps)
        )
    }

    /// Stores the record, and the state and message of the update.
    pub(crate) fn store(
        &self,
        tx: &mut Tx,
        mut service: Service,
        state: UpdateState,
        message: String,
    ) -> Result<(), RecordError> {
        let status = service.update_status.get_or_insert_default();
        status.set_state(state);
        status.message = message;
        tx.update(service)?;
        skep_records::save(tx, &self.record)
    }
}

/// A slot's service, and the spec that the slot is reconciled against.
pub(crate) struct SlotService {
    service: Arc<Service>,
    is_stable: bool,
}

impl SlotService {
    /// Selects the stable spec of a canary update.
    pub(crate) fn stable(service: &Arc<Service>) -> SlotService {
        SlotService { service: service.clone(), is_stable: true }
    }

    /// Selects the current spec.
    pub(crate) fn current(service: &Arc<Service>) -> SlotService {
        SlotService { service: as_job(service), is_stable: false }
    }

    /// Returns the spec from which the slot's tasks are created.
    pub(crate) fn source(&self) -> TaskSource<'_> {
        if self.is_stable {
            TaskSource::previous(&self.service)
        } else {
            TaskSource::current(&self.service)
        }
    }
}

/// Returns the service of a slot, with the spec that applies to that slot.
pub(crate) fn service_at(tables: &Tables, at: SlotId, now: Timestamp) -> Option<SlotService> {
    let (service, now) = (tables.get::<Service>(&at.service)?, UnixMicros::from(now).into());
    let has_canary = skep_records::canary::is_in_progress(tables, service);
    if !has_canary && is_global(service) && is_being_updated(service) {
        let tasks = tasks_at(tables, at);
        if let Some(good) = on_excluded_node(tables, service, at.slot, &tasks, now) {
            return Some(SlotService::stable(&Arc::new(good.service())));
        }
    }
    if !has_canary && !keeps_previous_spec(tables, service) {
        return Some(SlotService::current(service));
    }
    let tasks = tasks_at(tables, at);
    let has_worked_here = || {
        last_good_task(tables, service, &tasks, now)
            .is_some_and(|task| task.spec_version == service.spec_version)
    };
    let is_reached = slots::is_canary(tables, service, &tasks) || !has_canary && has_worked_here();
    Some(if is_reached { SlotService::current(service) } else { SlotService::stable(service) })
}

/// Whether an update has failed, and the slots that it has not reached restart with the previous
/// spec.
fn keeps_previous_spec(tables: &Tables, service: &Service) -> bool {
    UpdatePhase::of(service) == UpdatePhase::Failed
        && can_run_previous_spec(service)
        && !proof::is_recorded(tables, service)
}

/// Returns whether tasks can still run the previous spec. They cannot if the ports have changed,
/// because all tasks of a service share them.
fn can_run_previous_spec(service: &Service) -> bool {
    let (Some(spec), Some(previous)) = (&service.spec, &service.previous_spec) else {
        return false;
    };
    spec.endpoint == previous.endpoint
}
