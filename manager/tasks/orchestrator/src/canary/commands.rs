//! Promotion and abort.

use std::sync::Arc;

use skep_objects::labels;
use skep_proto::{
    canary::ABORTED_MESSAGE,
    skep::Canary,
    swarmkit::{Service, update_status::UpdateState},
};
use skep_records::RecordError;
use skep_store::{Tables, Tx};

use super::CanaryUpdate;
use crate::update::report;

/// Returns the services of a stack that have a canary update.
pub fn of_stack(tables: &Tables, stack: &str) -> Vec<Arc<Service>> {
    let services = skep_records::canary::services(tables);
    services.filter(|service| labels::stack(service) == Some(stack)).cloned().collect()
}

/// Begins the next step, or after the last one the update of all slots.
pub fn promote(tx: &mut Tx, service: &Service) -> Result<(), RecordError> {
    let Some(mut canary) = CanaryUpdate::of(tx, service)? else { return Ok(()) };
    let mut service = service.clone();
    // The update counts the failures since then.
    service.update_status.get_or_insert_default().started_at = Some(tx.now());
    let step = canary.record.step.saturating_add(1);
    if step < canary.policy.steps() {
        canary.record = Canary {
            step,
            since_version: tx.version(),
            is_holding: false,
            is_ready: false,
            ..canary.record
        };
        return canary.store(tx, service, UpdateState::Updating, canary.message("starting"));
    }
    let status = service.update_status.get_or_insert_default();
    status.set_state(UpdateState::Updating);
    status.message = report::IN_PROGRESS.to_owned();
    tx.update(service)?;
    skep_records::delete::<Canary>(tx, &[&canary.record.service_id])
}

/// Returns all canaries to the stable spec at once.
pub fn abort(tx: &mut Tx, service: &Service, why: &str) -> Result<(), RecordError> {
    let mut aborted = service.clone();
    aborted.update_status.get_or_insert_default().started_at = Some(tx.now());
    report::roll_back(tx, aborted, format!("{ABORTED_MESSAGE}{why}"))
}

/// Aborts a canary that has failed, and with it the others of its stack.
pub(crate) fn abort_with_stack(
    tx: &mut Tx,
    service: &Service,
    why: &str,
) -> Result<(), RecordError> {
    abort(tx, service, why)?;
    let others = labels::stack(service).map(|stack| of_stack(tx, stack)).unwrap_or_default();
    let why = format!("the canary of {} has failed", skep_objects::names::service(service));
    others.iter().try_for_each(|other| abort(tx, other, &why))
}
