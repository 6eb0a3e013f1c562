//! Accepts envelopes: orders them if this orderer leads, and forwards them to the leader otherwise.

use std::{pin::Pin, sync::Arc};

use futures::{Stream, StreamExt as _, stream::FuturesOrdered};
use skep_raft::Epoch;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use super::{
    connections::{Connections, no_leader},
    context::{NodeContext, Waiter},
};
use crate::{
    core::{
        envelope::Submission,
        leader::{Outcome, Refused},
    },
    machine::Shared,
    wire::{Ack, Envelope},
};

/// Maximum envelopes in flight per stream. Beyond it, the stream is not read.
const IN_FLIGHT_MAX: usize = 8192;
/// Maximum answers that wait for a slow client. Beyond it, the stream is not read.
const ANSWERS_MAX: usize = 1024;

/// The answers of a stream.
pub type Acks = Pin<Box<dyn Stream<Item = Result<Ack, Status>> + Send>>;

/// Accepts envelopes.
#[derive(Clone)]
pub struct Submissions {
    /// The orderer.
    pub shared: Arc<Shared<Waiter, NodeContext>>,
    /// Connections to the leader.
    pub connections: Arc<Connections>,
}

fn refused(why: &Refused) -> Status {
    match why {
        Refused::NotLeading | Refused::Wait => no_leader(),
        Refused::TooLarge { .. } => Status::invalid_argument(why.to_string()),
        Refused::NameUsed => Status::already_exists(why.to_string()),
    }
}

fn answer(id: String, outcome: Result<Outcome, oneshot::error::RecvError>) -> Result<Ack, Status> {
    match outcome {
        Ok(Outcome::Ordered { block, duplicate }) => Ok(Ack { id, block, duplicate }),
        Ok(Outcome::NotOrdered) => Err(Status::unavailable(format!(
            "envelope {id} was not ordered, because this orderer stopped leading; submit it again"
        ))),
        // The process is stopping.
        Ok(Outcome::Unknown) | Err(_) => Err(unknown(&format!("of envelope {id}"))),
    }
}

/// The outcome is unknown.
fn unknown(what: &str) -> Status {
    Status::aborted(format!(
        "the leader was lost and the outcome {what} is unknown; submit it again with the same id"
    ))
}

impl Submissions {
    /// Orders an envelope here. Waits for capacity, then returns a future for the outcome. If this
    /// future is dropped before, the envelope was not accepted.
    async fn order(
        &self,
        since: Option<Epoch>,
        envelope: &Envelope,
    ) -> Result<(Epoch, oneshot::Receiver<Outcome>), Status> {
        let invalid = |error: &dyn std::error::Error| Status::invalid_argument(error.to_string());
        let mut submission = Submission::new(envelope).map_err(|error| invalid(&error))?;
        let (mut waiter, outcome) = oneshot::channel();
        loop {
            let room = self.shared.context.room.notified();
            tokio::pin!(room);
            // Register first, so that no notification is missed.
            room.as_mut().enable();
            let now = self.shared.context.now();
            match self.shared.submit(now, since, submission, waiter) {
                Ok(epoch) => return Ok((epoch, outcome)),
                Err((again, same, Refused::Wait)) => (submission, waiter) = (again, same),
                Err((_, _, why)) => return Err(refused(&why)),
            }
            room.await;
        }
    }

    /// Orders a stream of envelopes on the leader. The first refused envelope ends the stream,
    /// after the answers for the earlier ones.
    pub fn order_here(&self, mut envelopes: Envelopes) -> Acks {
        let (out, answers) = mpsc::channel(ANSWERS_MAX);
        let submissions = self.clone();
        tokio::spawn(async move {
            let mut under_way = FuturesOrdered::new();
            let mut open = true;
            while open || !under_way.is_empty() {
                tokio::select! {
                    biased;
                    Some((id, outcome)) = under_way.next(), if !under_way.is_empty() => {
                        let answer = answer(id, outcome);
                        let failed = answer.is_err();
                        if out.send(answer).await.is_err() || failed {
                            // Later envelopes were not ordered either; the client starts a new
                            // stream for them.
                            return;
                        }
                    }
                    taken = submissions.take(&mut envelopes), if open && under_way.len() < IN_FLIGHT_MAX => {
                        match taken {
                            Ok(Some((id, outcome))) => under_way.push_back(async move { (id, outcome.await) }),
                            Ok(None) => open = false,
                            Err(status) => {
                                while let Some((id, outcome)) = under_way.next().await {
                                    if out.send(answer(id, outcome)).await.is_err() {
                                        return;
                                    }
                                }
                                // The client may be gone.
                                let _ = out.send(Err(status)).await;
                                return;
                            }
                        }
                    }
                }
            }
        });
        Box::pin(ReceiverStream::new(answers))
    }

    /// The next envelope of a stream. Safe to drop: an envelope that was read but not accepted is
    /// returned again.
    async fn take(
        &self,
        envelopes: &mut Envelopes,
    ) -> Result<Option<(String, oneshot::Receiver<Outcome>)>, Status> {
        if envelopes.next.is_none() {
            envelopes.next = envelopes.stream.next().await.transpose()?;
        }
        let Some(envelope) = &envelopes.next else { return Ok(None) };
        let (epoch, outcome) = self.order(envelopes.epoch, envelope).await?;
        envelopes.epoch = Some(epoch);
        let envelope = envelopes.next.take().expect("checked above");
        Ok(Some((envelope.id, outcome)))
    }

    /// Orders a stream of envelopes, on the leader.
    ///
    /// # Errors
    /// If there is no leader.
    pub async fn broadcast(&self, envelopes: Envelopes) -> Result<Acks, Status> {
        if self.connections.node()?.status().leads() {
            return Ok(self.order_here(envelopes));
        }
        let mut leader = self.connections.leader()?;
        let (forward, forwarded) = mpsc::channel(ANSWERS_MAX);
        // If the answers are dropped, forwarding ends too, and errors of the client need no action.
        tokio::spawn(async move {
            let mut envelopes = envelopes;
            while let Some(Ok(envelope)) = envelopes.stream.next().await {
                if forward.send(envelope).await.is_err() {
                    return;
                }
            }
        });
        let answers = leader.order(ReceiverStream::new(forwarded)).await?.into_inner();
        Ok(Box::pin(answers.map(|answer| answer.map_err(from_leader))))
    }
}

/// Converts a leader's error for the orderer that forwarded the request. "Not ordered" gets a code
/// that a broken connection never has.
pub fn to_orderer(status: Status) -> Status {
    match status.code() {
        Code::Unavailable => Status::failed_precondition(status.message()),
        _ => status,
    }
}

/// Converts it back for the client.
fn from_leader(status: Status) -> Status {
    match status.code() {
        Code::FailedPrecondition => Status::unavailable(status.message()),
        Code::InvalidArgument | Code::AlreadyExists | Code::Aborted => status,
        _ => unknown("of the envelopes in flight"),
    }
}

/// A stream of envelopes, with the one that was read and not ordered yet.
pub struct Envelopes {
    stream: Pin<Box<dyn Stream<Item = Result<Envelope, Status>> + Send>>,
    next: Option<Envelope>,
    /// The epoch of its envelopes so far.
    epoch: Option<Epoch>,
}

impl From<Streaming<Envelope>> for Envelopes {
    fn from(stream: Streaming<Envelope>) -> Envelopes {
        Envelopes { stream: Box::pin(stream), next: None, epoch: None }
    }
}

impl From<Envelope> for Envelopes {
    fn from(envelope: Envelope) -> Envelopes {
        let stream = Box::pin(futures::stream::iter([Ok(envelope)]));
        Envelopes { stream, next: None, epoch: None }
    }
}
