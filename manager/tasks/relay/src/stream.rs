//! Continues a worker's stream with one from the next leader. The worker sees only further
//! messages.
//!
//! Each stream of a session is resumed by itself, and at most once in a term. If one cannot be, it
//! ends as the last leader's did, and the worker opens a new session.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use http_body::Frame;
use skep_api::gateway::is_leader_lost;
use skep_proto::{
    ids::SessionId,
    skep::{ResumeAssignmentsRequest, ResumeSessionRequest},
    swarmkit::{
        ListenSubscriptionsRequest, UpdateTaskStatusRequest, dispatcher_client::DispatcherClient,
    },
};
use tokio::time::timeout;
use tonic::{Status, body::Body};

use crate::{
    Relay,
    message::{self, Counter},
    session::Session,
};

pub const LISTEN_SUBSCRIPTIONS: &str = "/docker.swarmkit.v1.LogBroker/ListenSubscriptions";
const RESUME_SESSION: &str = "/skep.v1.Sessions/ResumeSession";
const RESUME_ASSIGNMENTS: &str = "/skep.v1.Sessions/ResumeAssignments";

/// Streams that are resumed at a time. Thousands of calls at once would make the heartbeats behind
/// them time out.
pub const RESUMING_MAX: usize = 256;
/// How long a stream waits for a new leader, which is longer than an election. After that this
/// manager may be cut off, and the worker should try another one.
pub const ELECTION_WAIT_MAX: Duration = Duration::from_secs(3);
/// The timeout for resuming a stream, including the wait for its turn.
const RESUME_TIMEOUT: Duration = Duration::from_secs(20);

/// The streams of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Session,
    Assignments,
    Subscriptions,
}

/// Wraps the stream so that it continues after a change of leader. A session is open while its own
/// stream exists.
pub fn resumable(relay: Relay, kind: Kind, session: Arc<Session>, body: Body) -> Body {
    if kind == Kind::Session {
        relay.0.sessions.open(session.clone());
    }
    let state = State::Open { body, term: relay.term().number };
    let stream = Stream { relay, kind, session };
    Body::new(ResumableBody { stream, messages: Counter::default(), state })
}

struct ResumableBody {
    stream: Stream,
    messages: Counter,
    state: State,
}

enum State {
    /// The stream is open, and relays the response body of the leader of `term`.
    Open {
        body: Body,
        term: u64,
    },
    /// Fails with the trailers of the last leader.
    Resuming(BoxFuture<'static, Result<Body, Frame<Bytes>>>),
    Ended,
}

impl http_body::Body for ResumableBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let ResumableBody { stream, messages, state } = &mut *self;
        loop {
            match state {
                State::Open { body, term } => {
                    let Some(frame) = ready!(Pin::new(body).poll_frame(cx)?) else {
                        return Poll::Ready(None);
                    };
                    messages.add(frame.data_ref().map_or(&[], |data| data));
                    let is_lost = frame.trailers_ref().is_some_and(is_leader_lost);
                    // A stream cannot be resumed in the middle of a message.
                    let Some(messages) = messages.whole().filter(|_| is_lost) else {
                        return Poll::Ready(Some(Ok(frame)));
                    };
                    let resuming = stream.clone().resume(*term, messages);
                    *state = State::Resuming(resuming.map(|body| body.ok_or(frame)).boxed());
                }
                State::Resuming(resuming) => match ready!(resuming.poll_unpin(cx)) {
                    Ok(body) => *state = State::Open { body, term: stream.relay.term().number },
                    Err(trailers) => {
                        *state = State::Ended;
                        return Poll::Ready(Some(Ok(trailers)));
                    }
                },
                State::Ended => return Poll::Ready(None),
            }
        }
    }
}

impl Drop for ResumableBody {
    fn drop(&mut self) {
        if self.stream.kind == Kind::Session {
            self.stream.relay.0.sessions.close(&self.stream.session);
        }
    }
}

#[derive(Clone)]
struct Stream {
    relay: Relay,
    kind: Kind,
    session: Arc<Session>,
}

impl Stream {
    /// Resumes a stream that has delivered `messages` messages, with the leader of a term later
    /// than `term`.
    async fn resume(self, term: u64, messages: u64) -> Option<Body> {
        let (relay, id) = (&*self.relay.0, *self.session.id.get()?);
        let resuming = async {
            let mut terms = relay.term.subscribe();
            let elected = terms.wait_for(|now| now.number > term).map(drop);
            let no_leader = |_| Status::unavailable("no other leader was elected");
            timeout(ELECTION_WAIT_MAX, elected).await.map_err(no_leader)?;
            let _turn = relay.resuming.acquire().await;
            // Boxed, because thousands of streams wait for their turns.
            Box::pin(self.reopen(id, messages)).await
        };
        let resumed = relay.stop.run_until_cancelled(timeout(RESUME_TIMEOUT, resuming)).await?;
        let late = |_| Err(Status::deadline_exceeded("the new leader did not answer"));
        let log = |status: &Status| {
            let node = &*self.session.worker.node_id;
            tracing::debug!(node, stream = ?self.kind, %status, "the worker needs a new session");
        };
        resumed.unwrap_or_else(late).inspect_err(log).ok()
    }

    async fn reopen(&self, id: SessionId, messages: u64) -> Result<Body, Status> {
        if !self.relay.0.sessions.is_open(&self.session) {
            return Err(Status::aborted("its session has ended"));
        }
        let session_id = id.to_string();
        let mut request = match self.kind {
            Kind::Session => message::request(RESUME_SESSION, &ResumeSessionRequest { session_id }),
            Kind::Assignments => {
                let request = ResumeAssignmentsRequest { session_id, messages };
                message::request(RESUME_ASSIGNMENTS, &request)
            }
            Kind::Subscriptions => {
                message::request(LISTEN_SUBSCRIPTIONS, &ListenSubscriptionsRequest {})
            }
        };
        request.extensions_mut().insert(self.session.worker.clone());
        let Ok(response) = self.relay.pass(request).await;
        if let Some(status) = message::refusal(&response) {
            return Err(status);
        }
        if self.kind == Kind::Session {
            self.repeat_reports(id).await?;
        }
        Ok(response.into_body())
    }

    /// Resends the status reports that are missing from the store. Call this after the new leader
    /// has answered, because until then the previous one may accept more.
    async fn repeat_reports(&self, id: SessionId) -> Result<(), Status> {
        let updates = self.session.reports.lock().missing_from(&self.relay.0.store.view());
        let updates = updates.ok_or_else(|| Status::aborted("not all of its reports were kept"))?;
        if updates.is_empty() {
            return Ok(());
        }
        let report = UpdateTaskStatusRequest { session_id: id.to_string(), updates };
        let mut request = tonic::Request::new(report);
        request.extensions_mut().insert(self.session.worker.clone());
        let mut client = DispatcherClient::new(self.relay.0.gateway.clone());
        client.update_task_status(request).await.map(drop)
    }
}
