//! How a canary update appears in the update status of its service, which is all that Docker's
//! clients see of it.
//!
//! A canary that waits for the operator is stored as paused, because stock managers leave such an
//! update alone.

use crate::swarmkit::{Service, update_status::UpdateState};

/// The beginning of the message while a step starts or holds.
pub const STEP_MESSAGE: &str = "canary step ";

/// The end of the message of a step that waits for the operator, if nothing keeps it from being
/// promoted.
pub const WAITING_MESSAGE: &str = "waiting for promotion";

/// The beginning of the message while an aborted canary is rolled back.
pub const ABORTED_MESSAGE: &str = "canary aborted: ";

/// Returns the status message of a canary step that is starting or holding. Returns `None` without
/// a canary update, and after a failure has paused it.
pub fn step_message(service: &Service) -> Option<&str> {
    let message = service.update_status.as_ref()?.message.as_str();
    message.starts_with(STEP_MESSAGE).then_some(message)
}

/// Whether the canaries of the step run. The message then has a second clause, which says what the
/// update waits for.
pub fn is_holding(service: &Service) -> bool {
    step_message(service).is_some_and(|message| message.contains("; "))
}

/// Whether the canaries run, and the update waits for the operator.
pub fn awaits_promotion(service: &Service) -> bool {
    let state = service.update_status.as_ref().map(|status| status.state());
    state == Some(UpdateState::Paused) && step_message(service).is_some()
}
