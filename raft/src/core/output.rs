//! The output of the core.

use std::sync::Arc;

use bytes::Bytes;
use skep_proto::raftpb;

use crate::{
    Batch, Committed, Epoch, Joined, Member, Membership, MembershipError, RaftId, ReadError,
    Refusal, SnapshotMeta, StopReason, Ticket, TransferError,
};

/// Identifies a request to the core. Assigned by its driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// A message and its destination.
#[derive(Clone, Debug, PartialEq)]
pub struct Envelope {
    /// The receiver. Its address may be newer than the one in the membership, if the member itself
    /// has announced it. It is empty if unknown; the transport then asks another member for it.
    pub to: Member,
    /// The message.
    pub message: raftpb::Message,
}

/// A write to make durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Persist {
    /// The sequence number of the write. Reporting a number as durable also reports all earlier
    /// ones.
    pub number: u64,
    /// The data to write.
    pub batch: Batch,
}

/// Everything to do before the next call to the core, in the order that the [module](super)
/// describes.
#[derive(Debug, Default)]
pub struct Output {
    /// Messages to send now.
    pub send: Vec<Envelope>,
    /// `MsgSnap`s without their data. Read the newest snapshot from the log store, attach it
    /// ([`attach_snapshot`](super::attach_snapshot)) and send it. Always report the result.
    pub send_snapshot: Vec<Envelope>,
    /// Writes, in order.
    pub persist: Vec<Persist>,
    /// Events, in order.
    pub events: Vec<Event>,
    /// Check whether the leader's process is gone: nothing listens at its address, or nothing
    /// answers there. Report the result to [`Core::leader_checked`](super::Core::leader_checked).
    pub check_leader: Option<Member>,
}

impl Output {
    /// Returns whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.send.is_empty()
            && self.send_snapshot.is_empty()
            && self.persist.is_empty()
            && self.events.is_empty()
            && self.check_leader.is_none()
    }
}

/// An event to handle. All but the last five concern the state machine.
#[derive(Debug)]
pub enum Event {
    /// Committed entries, for [`StateMachine::apply`](crate::StateMachine::apply).
    Apply(Vec<Committed>),
    /// A proposal will not commit.
    Refused(Ticket, Refusal),
    /// The epoch has ended. Refuse queued proposals with this reason, after the refusals before
    /// this event.
    EpochEnded(Refusal),
    /// This member acts as the leader, and accepts proposals under this epoch.
    Leading(Epoch, u64),
    /// Leadership was lost.
    Following,
    /// Replace the state machine by a leader's snapshot, and pass the membership in it to
    /// [`Core::restored`](super::Core::restored).
    Restore {
        /// The last included entry.
        index: u64,
        /// The snapshot's data.
        data: Bytes,
    },
    /// Capture the state machine *now*. Encoding and staging can happen elsewhere. Then save it
    /// with the log store and call [`Core::snapshot_saved`](super::Core::snapshot_saved), or
    /// [`Core::snapshot_failed`](super::Core::snapshot_failed) if that failed or the log store
    /// discarded it.
    TakeSnapshot {
        /// Describes the snapshot.
        meta: SnapshotMeta,
        /// The membership at its index.
        membership: Arc<Membership>,
    },
    /// The log store may drop entries up to this one.
    Compact(u64),
    /// The members have changed.
    Members(Arc<Membership>),
    /// Check that a healthy manager answers at this address, and report to
    /// [`Core::probed`](super::Core::probed).
    Probe {
        /// The request that the check belongs to.
        request: RequestId,
        /// The address.
        addr: String,
    },
    /// A request is complete.
    Answer(RequestId, Answer),
    /// The core has ended.
    Ended(StopReason),
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The result of a read barrier.
    Read(Result<u64, ReadError>),
    /// The result of adding a member.
    Join(Result<Joined, MembershipError>),
    /// The result of removing a member.
    Remove(Result<(), MembershipError>),
    /// A transfer of leadership.
    Transfer(Result<RaftId, TransferError>),
}
