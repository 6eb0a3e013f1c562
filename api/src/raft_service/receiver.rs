//! Decides whether a raft message from another manager is processed, dropped or rejected. The rules
//! are SwarmKit's:
//!
//! - A sender that was removed from the group is told so, which makes it stop and delete its state.
//!   No one else is ever told that.
//! - Proposals are dropped, because only the leader proposes.
//! - Vote requests are dropped if the sender is not a member, or is not reachable from this
//!   manager: it could win the election and then reach no one. So are those of a member's clone.
//! - A message for another member is dropped. Its sender gets no answer, and counts that member as
//!   unreachable.
//!
//! The sender of a dropped message gets `OK`.

use std::sync::Arc;

use skep_proto::raftpb::{self, MessageType};
use skep_raft::{Membership, RaftId, StepError, core::candidate_addr};
use tokio::sync::Semaphore;
use tonic::Status;

use super::{
    dial_back::{Candidate, DialBack},
    port::RaftPort,
};
use crate::{ChannelPool, GrpcTransport, removed};

/// Maximum votes waiting for a reachability check; more than a group has members.
pub const VOTES_MAX: usize = 64;

pub(super) struct Receiver {
    pub port: Arc<dyn RaftPort>,
    pub transport: GrpcTransport,
    dial_back: DialBack,
    votes: Arc<Semaphore>,
}

/// The membership when a frame arrived.
pub(super) struct GroupView {
    own: RaftId,
    members: Arc<Membership>,
}

/// What to do with a message.
enum MessageAction {
    Drop,
    Step,
    /// Process it if the candidate is reachable.
    DialBack(Candidate),
}

impl Receiver {
    pub fn new(port: Arc<dyn RaftPort>, transport: GrpcTransport) -> Self {
        Self {
            port,
            dial_back: DialBack::new(transport.clone()),
            transport,
            votes: Arc::new(Semaphore::new(VOTES_MAX)),
        }
    }

    /// The connections to other managers.
    pub fn pool(&self) -> &ChannelPool {
        self.transport.pool()
    }

    /// The current membership, for the messages of one frame.
    pub fn group(&self) -> GroupView {
        let (own, members) = self.port.group();
        GroupView { own, members }
    }

    /// Processes a message, after a reachability check if necessary.
    pub async fn receive(&self, message: raftpb::Message) -> Result<(), Status> {
        let action = classify(&self.group(), &message)?;
        self.transport.mark_alive(RaftId(message.from()));
        match action {
            MessageAction::Drop => Ok(()),
            MessageAction::Step => self.step(message),
            MessageAction::DialBack(candidate) => {
                if self.dial_back.accepts(&candidate).await {
                    self.step(message)
                } else {
                    Ok(())
                }
            }
        }
    }

    /// Tells the transport that the sender of this message is alive.
    pub fn mark_alive(&self, message: &raftpb::Message) {
        self.transport.mark_alive(RaftId(message.from()));
    }

    /// Processes a message of a stream without waiting. A reachability check runs in the
    /// background.
    pub fn receive_now(
        self: &Arc<Self>,
        group: &GroupView,
        message: raftpb::Message,
    ) -> Result<(), Status> {
        let candidate = match classify(group, &message)? {
            MessageAction::Drop => return Ok(()),
            MessageAction::Step => return self.step(message),
            MessageAction::DialBack(candidate) => candidate,
        };
        match self.dial_back.remembered(&candidate) {
            Some(true) => return self.step(message),
            Some(false) => return Ok(()),
            None => {}
        }
        let Ok(permit) = self.votes.clone().try_acquire_owned() else { return Ok(()) };
        let receiver = self.clone();
        tokio::spawn(async move {
            let _permit = permit;
            if receiver.dial_back.accepts(&candidate).await
                && let Err(status) = receiver.step(message)
            {
                tracing::debug!("vote request rejected: {status}");
            }
        });
        Ok(())
    }

    fn step(&self, message: raftpb::Message) -> Result<(), Status> {
        self.port.step(message).map_err(|error| match error {
            StepError::Removed => removed::signal(),
            StepError::Malformed { .. } => Status::invalid_argument(error.to_string()),
            StepError::Busy => Status::resource_exhausted(error.to_string()),
            StepError::Stopped => Status::unavailable(error.to_string()),
        })
    }
}

fn classify(group: &GroupView, message: &raftpb::Message) -> Result<MessageAction, Status> {
    let from = RaftId(message.from());
    if group.members.is_removed(from) {
        return Err(removed::signal());
    }
    if message.to() != group.own.0 {
        tracing::debug!(from = %from, to = %RaftId(message.to()), "raft message for another member dropped");
        return Ok(MessageAction::Drop);
    }
    Ok(match message.r#type() {
        MessageType::MsgVote | MessageType::MsgPreVote => match group.members.get(from) {
            // A member that has moved includes its current address.
            Some(member) => MessageAction::DialBack(Candidate {
                addr: candidate_addr(message).unwrap_or_else(|| member.addr.clone()),
                member: member.clone(),
            }),
            None => {
                tracing::debug!(from = %from, "vote request from a non-member dropped");
                MessageAction::Drop
            }
        },
        kind if comes_from_peers(kind) => MessageAction::Step,
        _ => MessageAction::Drop,
    })
}

/// Returns whether members send this message type to each other. The other types are internal to
/// raft, or proposals.
fn comes_from_peers(kind: MessageType) -> bool {
    matches!(
        kind,
        MessageType::MsgApp
            | MessageType::MsgAppResp
            | MessageType::MsgVote
            | MessageType::MsgVoteResp
            | MessageType::MsgSnap
            | MessageType::MsgHeartbeat
            | MessageType::MsgHeartbeatResp
            | MessageType::MsgTransferLeader
            | MessageType::MsgTimeoutNow
            | MessageType::MsgReadIndex
            | MessageType::MsgReadIndexResp
            | MessageType::MsgPreVote
            | MessageType::MsgPreVoteResp
    )
}
