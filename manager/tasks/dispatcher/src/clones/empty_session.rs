//! A short session without tasks for the engine of a clone.
//!
//! A refused engine keeps its containers, and a clone may have some: it was copied while a task
//! started, or it had the identity before the other machine. An engine stops them only when it gets
//! a complete set of assignments without them. All clones share one session ID, for which the
//! leader keeps no state and stores no report.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use skep_proto::swarmkit::{AssignmentsMessage, SessionMessage, assignments_message::Type};
use tokio::time::sleep;
use tonic::Status;

use crate::{leadership::Leadership, session_stream::Messages};

/// The ID of the session. Real ones are longer.
pub const ID: &str = "clone";

/// How long the session lasts: enough for a busy engine to fetch its assignments.
const DURATION: Duration = Duration::from_secs(10);

/// Builds the session's stream, which ends with `refusal`. Its message has neither the node nor the
/// network keys, so the engine does not join the overlay networks with the original's addresses.
pub fn session(leadership: &Leadership, refusal: Status) -> Messages<SessionMessage> {
    let cluster_info = leadership.cluster_info.borrow();
    let message = SessionMessage {
        session_id: ID.to_owned(),
        managers: cluster_info.managers.clone(),
        root_ca: cluster_info.root_ca.clone(),
        ..Default::default()
    };
    let end = async {
        sleep(DURATION).await;
        Err(refusal)
    };
    stream::iter([Ok(message)]).chain(stream::once(end)).boxed()
}

/// Builds the stream with the empty set of assignments.
pub fn assignments() -> Messages<AssignmentsMessage> {
    let empty = AssignmentsMessage {
        r#type: Type::Complete.into(),
        results_in: ID.to_owned(),
        ..Default::default()
    };
    stream::iter([Ok(empty)]).chain(stream::pending()).boxed()
}
