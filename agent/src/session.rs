//! A session with a manager, from registration to its end. All of it runs in a single future.

use std::{collections::HashSet, future::Future, time::Duration};

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use skep_ca::error_text;
use skep_proto::{
    ids::TaskId,
    reason::Reason,
    swarmkit::{
        Assignment, AssignmentsMessage, AssignmentsRequest, EncryptionKey, HeartbeatRequest, Node,
        NodeDescription, SessionMessage, SessionRequest, UpdateTaskStatusRequest,
        UpdateVolumeStatusRequest, assignment::Item, assignment_change::AssignmentAction,
        assignments_message, dispatcher_client::DispatcherClient,
        update_volume_status_request::VolumeStatusUpdate,
    },
};
use tokio::time::{sleep, timeout};
use tonic::{Status, Streaming, transport::Channel};

use crate::{
    agent::SessionContext, connector::ConnectError, executor::Assignments,
    identity::IdentityTracker, logs,
};

/// Limit of the registration, and of each call (SwarmKit's limit).
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between checks of the node's description.
pub(crate) const DESCRIBE_INTERVAL: Duration = Duration::from_secs(20);
/// Maximum message size. The first set of assignments has all secrets and configs of the node's
/// tasks in one message, with up to 1 MiB each.
const MESSAGE_MAX_BYTES: usize = 256 << 20;
/// Minimum heartbeat interval; a shorter one from a manager is ignored.
const PERIOD_MIN: Duration = Duration::from_millis(10);

/// Why a session failed or ended.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    /// No connection to a manager.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// A call timed out.
    #[error("the manager did not answer {call} within {} s", CALL_TIMEOUT.as_secs())]
    TimedOut {
        /// The method.
        call: &'static str,
    },
    /// A call or stream failed.
    #[error("the manager ended {call}: {} ({:?})", error_text::of_call(.status), .status.code())]
    Refused {
        /// The method.
        call: &'static str,
        /// The manager's error.
        status: Box<Status>,
    },
    /// The manager closed a stream without an error.
    #[error("the manager closed {call}")]
    Closed {
        /// The method.
        call: &'static str,
    },
    /// The manager's response is invalid.
    #[error("the manager's answer to {call} is not valid: {what}")]
    Invalid {
        /// The method.
        call: &'static str,
        /// A description of the invalid part.
        what: &'static str,
    },
}

impl SessionError {
    /// Returns the reason with which a manager has refused the call.
    pub(crate) fn reason(&self) -> Option<Reason> {
        match self {
            SessionError::Refused { status, .. } => Reason::of(status),
            _ => None,
        }
    }

    /// Returns the address of the original, if the leader has refused this machine as a clone.
    pub(crate) fn original(&self) -> Option<&str> {
        match self {
            SessionError::Refused { status, .. } => skep_proto::clones::original_in(status),
            _ => None,
        }
    }
}

/// The result of a session that ended without an error, because the node description changed. The
/// agent must register again to send the new description.
#[derive(Debug)]
pub(crate) struct Redescribe {
    /// The ID of the ended session, which the next registration resumes.
    pub session_id: String,
}

/// Registers, then serves the session until it fails or the node description changes.
pub(crate) async fn serve(
    context: &SessionContext,
    channel: Channel,
    resume: String,
    description: NodeDescription,
) -> Result<Redescribe, SessionError> {
    let client =
        DispatcherClient::new(channel.clone()).max_decoding_message_size(MESSAGE_MAX_BYTES);
    let mut session = Session { context, client, id: String::new(), seen: LastSeen::default() };
    let (first, stream) = session.register(resume, description.clone()).await?;
    session.id.clone_from(&first.session_id);
    context.seen_message(&mut session.seen, &first);
    context.registered(&session.id);
    let Session { context, client, id, seen } = session;

    let redescribe = || Ok(Redescribe { session_id: id.clone() });
    // Each part has its own waker, so that a heartbeat does not run the others.
    let mut parts: FuturesUnordered<BoxFuture<'_, Result<Redescribe, SessionError>>> = [
        failed(follow_messages(context, seen, stream)),
        failed(send_heartbeats(context, client.clone(), &id)),
        failed(follow_assignments(context, client.clone(), &id)),
        failed(send_reports(context, client, &id)),
        logs::serve(&*context.executor, channel).map(|never| match never {}).boxed(),
        description_changes(context, &description).map(|()| redescribe()).boxed(),
    ]
    .into_iter()
    .collect();
    parts.next().await.unwrap_or_else(redescribe)
}

/// A part of a session that ends only with an error.
fn failed<'a>(
    part: impl Future<Output = Served> + Send + 'a,
) -> BoxFuture<'a, Result<Redescribe, SessionError>> {
    part.map(|failed| match failed {
        Ok(never) => match never {},
        Err(error) => Err(error),
    })
    .boxed()
}

/// The result type of the session's futures, which only return on an error.
type Served = Result<std::convert::Infallible, SessionError>;

/// The last values from session messages.
#[derive(Debug, Default)]
pub(crate) struct LastSeen {
    pub identity: IdentityTracker,
    pub node: Option<Node>,
    pub keys: Vec<EncryptionKey>,
}

struct Session<'a> {
    context: &'a SessionContext,
    client: DispatcherClient<Channel>,
    id: String,
    seen: LastSeen,
}

impl Session<'_> {
    async fn register(
        &mut self,
        session_id: String,
        description: NodeDescription,
    ) -> Result<(SessionMessage, Streaming<SessionMessage>), SessionError> {
        let call = "Session";
        let request = SessionRequest { description: Some(description), session_id };
        let opening = async {
            let mut stream = self.client.session(request).await?.into_inner();
            let first = stream.message().await?;
            Ok((first, stream))
        };
        let (first, stream) = limited(call, opening).await?;
        let first = first.ok_or(SessionError::Closed { call })?;
        if first.session_id.is_empty() {
            return Err(SessionError::Invalid { call, what: "the session has no id" });
        }
        Ok((first, stream))
    }
}

async fn limited<T>(
    call: &'static str,
    answer: impl Future<Output = Result<T, Status>>,
) -> Result<T, SessionError> {
    match timeout(CALL_TIMEOUT, answer).await {
        Err(_) => Err(SessionError::TimedOut { call }),
        Ok(Err(status)) => Err(refused(call)(status)),
        Ok(Ok(answer)) => Ok(answer),
    }
}

fn refused(call: &'static str) -> impl Fn(Status) -> SessionError {
    move |status| SessionError::Refused { call, status: Box::new(status) }
}

async fn follow_messages(
    context: &SessionContext,
    mut seen: LastSeen,
    mut stream: Streaming<SessionMessage>,
) -> Served {
    let call = "Session";
    loop {
        let message = stream.message().await.map_err(refused(call))?;
        context.seen_message(&mut seen, &message.ok_or(SessionError::Closed { call })?);
    }
}

/// Sends the first heartbeat at once, and further ones after the interval in the last response.
async fn send_heartbeats(
    context: &SessionContext,
    mut client: DispatcherClient<Channel>,
    session_id: &str,
) -> Served {
    let call = "Heartbeat";
    loop {
        let request = HeartbeatRequest { session_id: session_id.to_owned() };
        let answer = limited(call, client.heartbeat(request)).await?.into_inner();
        context.executor.heartbeat_answered();
        let period = answer
            .period
            .and_then(|p| Duration::try_from(p).ok())
            .ok_or(SessionError::Invalid { call, what: "it names no period" })?;
        sleep(period.max(PERIOD_MIN)).await;
    }
}

async fn follow_assignments(
    context: &SessionContext,
    mut client: DispatcherClient<Channel>,
    session_id: &str,
) -> Served {
    let call = "Assignments";
    'open: loop {
        let request = AssignmentsRequest { session_id: session_id.to_owned() };
        let mut stream = limited(call, client.assignments(request)).await?.into_inner();
        let mut state: Option<String> = None;
        loop {
            let message = stream.message().await.map_err(refused(call))?;
            let message = message.ok_or(SessionError::Closed { call })?;
            let complete = message.r#type() == assignments_message::Type::Complete;
            if !complete && state.as_ref() != Some(&message.applies_to) {
                // A message was missed, so a complete set is needed.
                tracing::debug!(have = ?state, applies_to = message.applies_to, "reopening");
                if state.is_none() {
                    let what = "the first set of assignments is not a complete one";
                    return Err(SessionError::Invalid { call, what });
                }
                continue 'open;
            }
            state = Some(message.results_in.clone());
            assign(context, complete, message);
        }
    }
}

fn assign(context: &SessionContext, complete: bool, message: AssignmentsMessage) {
    let task = |assignment: &Option<Assignment>| match assignment {
        Some(Assignment { item: Some(Item::Task(task)) }) => task.id.parse::<TaskId>().ok(),
        _ => None,
    };
    let changes = message.changes;
    if complete {
        let held: HashSet<_> = changes.iter().filter_map(|c| task(&c.assignment)).collect();
        context.reporter.forget_others(&held);
        context.executor.assign(Assignments::Complete(changes), &context.reporter);
    } else {
        let gone: Vec<_> = changes
            .iter()
            .filter(|c| c.action() == AssignmentAction::Remove)
            .filter_map(|c| task(&c.assignment))
            .collect();
        context.executor.assign(Assignments::Incremental(changes), &context.reporter);
        for task in &gone {
            context.reporter.forget(task);
        }
    }
}

async fn send_reports(
    context: &SessionContext,
    mut client: DispatcherClient<Channel>,
    session_id: &str,
) -> Served {
    context.reporter.mark_all_unsent();
    loop {
        let updates = context.reporter.next().await;
        let request =
            UpdateTaskStatusRequest { session_id: session_id.to_owned(), updates: updates.clone() };
        limited("UpdateTaskStatus", client.update_task_status(request)).await?;
        context.executor.acknowledged(&updates);
        for id in context.reporter.take_unpublished() {
            let updates = vec![VolumeStatusUpdate { id, unpublished: true }];
            let request = UpdateVolumeStatusRequest { session_id: session_id.to_owned(), updates };
            limited("UpdateVolumeStatus", client.update_volume_status(request)).await?;
        }
    }
}

/// Resolves when the node description differs from `described`.
async fn description_changes(context: &SessionContext, described: &NodeDescription) {
    loop {
        // Subscribe before checking, so that no change is missed.
        let tls_changed = context.identity.tls_changed();
        if context.description() != *described {
            return;
        }
        tokio::select! {
            () = sleep(DESCRIBE_INTERVAL) => {}
            () = tls_changed => {}
        }
    }
}
