//! The handle for all requests to a node.

use std::{future::Future, sync::Arc};

use bytes::Bytes;
use skep_proto::raftpb;
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    command::{Command, Report},
    proposals::{Proposal, Proposals},
};
use crate::{
    Epoch, Joined, Keyring, MembershipError, RaftId, ReadError, Refusal, RotateError, Settings,
    Status, StepError, StopReason, Ticket, TransferError,
    message_check::{self, MessageVerdict, PeerMessage},
};

/// A handle to a running node. Cheap to clone; all queues behind it are bounded. When the last
/// handle is dropped, the node stops without transferring leadership.
///
/// Futures can be dropped at any time. Their request may still be carried out.
#[derive(Clone)]
pub struct NodeHandle {
    pub(super) proposals: Arc<Proposals>,
    pub(super) wake: Arc<tokio::sync::Notify>,
    pub(super) own: RaftId,
    pub(super) messages: mpsc::Sender<PeerMessage>,
    pub(super) reports: mpsc::Sender<Report>,
    pub(super) commands: mpsc::Sender<Command>,
    pub(super) status: watch::Receiver<Arc<Status>>,
    pub(super) stopped: watch::Receiver<Option<StopReason>>,
}

impl NodeHandle {
    /// Proposes an entry under an epoch. Does not block, and does not wait for the outcome, which
    /// is reported through the [`StateMachine`](crate::StateMachine).
    ///
    /// An `Err` is final for this ticket and ends the epoch. `leading` is called with a new epoch
    /// if this member still leads. `data` must not be empty: empty entries are not applied.
    pub fn propose(&self, epoch: Epoch, ticket: Ticket, data: Bytes) -> Result<(), Refusal> {
        let outcome = self.proposals.push(epoch, Proposal { ticket, data });
        self.wake.notify_one();
        outcome
    }

    /// Handles a message from a peer. Silently drops proposals, since only the leader proposes, and
    /// messages for other members.
    pub fn step(&self, message: raftpb::Message) -> Result<(), StepError> {
        let from = RaftId(message.from());
        if self.status.borrow().members.is_removed(from) {
            return Err(StepError::Removed);
        }
        let message = match message_check::check(message, self.own) {
            Ok(MessageVerdict::Take(message)) => message,
            Ok(MessageVerdict::Drop) => return Ok(()),
            Err(what) => return Err(StepError::Malformed { from, what }),
        };
        self.messages.try_send(message).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => StepError::Busy,
            mpsc::error::TrySendError::Closed(_) => StepError::Stopped,
        })
    }

    /// Reports that a message to this member was lost.
    pub fn report_unreachable(&self, to: RaftId) {
        self.report(Report::Unreachable(to));
    }

    /// Reports that a message to this member was delivered, or that it passed a health check.
    pub fn report_reachable(&self, to: RaftId) {
        self.report(Report::Reachable(to));
    }

    /// Reports that the connection to this member has closed. If it is the leader, its address is
    /// checked at once ([`Transport::is_gone`](crate::Transport::is_gone)).
    pub fn report_disconnected(&self, from: RaftId) {
        self.report(Report::Disconnected(from));
    }

    /// Reports whether a `MsgSnap` to this member was delivered.
    pub fn report_snapshot(&self, to: RaftId, delivered: bool) {
        self.report(Report::Snapshot { to, delivered });
    }

    /// Reports that a peer says this member was removed (code `NotFound` with exactly SwarmKit's
    /// text). The node stops with [`StopReason::Removed`].
    pub fn report_removed(&self) {
        self.report(Report::Removed);
    }

    /// Queues a report, or drops it if the queue is full; raft's own timeouts compensate for that.
    fn report(&self, report: Report) {
        let _ = self.reports.try_send(report);
    }

    /// Waits at a linearizable read barrier. When it returns, every write that was acknowledged
    /// anywhere before the call has been applied here. Returns the applied index. Works on every
    /// member. Fails after two election timeouts without a leader, and after four if the leader
    /// does not answer.
    pub async fn read_barrier(&self) -> Result<u64, ReadError> {
        self.ask(|reply| Command::Read { reply }).await.unwrap_or(Err(ReadError::Stopped))
    }

    /// Adds a manager to the group, after a health check at its address. A known node keeps its
    /// raft id, and its address is updated if it changed. A new node gets a raft id that was never
    /// used, and a vote at once: until it runs, it may cost the group its quorum. Returns when the
    /// change is applied here. Leader only.
    pub async fn join(&self, node_id: String, addr: String) -> Result<Joined, MembershipError> {
        self.ask(|reply| Command::Join { node_id, addr, learns: false, reply })
            .await
            .unwrap_or(Err(MembershipError::Stopped))
    }

    /// Adds a manager like [`join`](Self::join), but a new member starts as a learner: it receives
    /// the log, and the leader promotes it when it has caught up. A learner that does not catch up
    /// within minutes is removed.
    ///
    /// All members must support learners, and their state machines must store
    /// [`Membership::learners`](crate::Membership::learners) in snapshots.
    pub async fn join_as_learner(
        &self,
        node_id: String,
        addr: String,
    ) -> Result<Joined, MembershipError> {
        self.ask(|reply| Command::Join { node_id, addr, learns: true, reply })
            .await
            .unwrap_or(Err(MembershipError::Stopped))
    }

    /// Returns this member's raft id.
    pub fn own(&self) -> RaftId {
        self.own
    }

    /// Removes a member for good, unless that could cost the quorum. Returns when the change is
    /// applied here.
    pub async fn remove(&self, raft_id: RaftId) -> Result<(), MembershipError> {
        self.ask(|reply| Command::Remove { raft_id, reply })
            .await
            .unwrap_or(Err(MembershipError::Stopped))
    }

    /// Checks that the group would keep its quorum without the member `raft_id`: the reachable
    /// voters that remain must be at least (n - 1) / 2 + 1, where n is the current number of voters
    /// (SwarmKit's rule). A learner can always be removed.
    pub fn check_removal(&self, raft_id: RaftId) -> Result<(), MembershipError> {
        crate::membership::check_removal(&self.status.borrow(), raft_id)
    }

    /// On the leader, waits until the [status](Self::status) counts no member with a hung disk as
    /// reachable. The members of an idle group check their disks only every five minutes; this
    /// makes them do so now. It takes as long as one write, or one election timeout if a follower's
    /// disk hangs, or three if the leader's does. On other members it returns at once.
    pub async fn check_disks(&self) {
        self.ask(|reply| Command::CheckDisks { reply }).await;
    }

    /// Transfers leadership to a member, or to the reachable member with the most complete log.
    /// Returns the new leader. Proposals are refused during the transfer.
    pub async fn transfer(&self, to: Option<RaftId>) -> Result<RaftId, TransferError> {
        self.ask(|reply| Command::Transfer { to, reply })
            .await
            .unwrap_or(Err(TransferError::Stopped))
    }

    /// Asks the leader to transfer leadership to `to`, or to this member, with the message that
    /// etcd's followers use. Skep leaders ignore it: call [`transfer`](Self::transfer) there.
    /// Returns the new leader.
    pub async fn request_leadership(&self, to: Option<RaftId>) -> Result<RaftId, TransferError> {
        self.ask(|reply| Command::RequestLeadership { to, reply })
            .await
            .unwrap_or(Err(TransferError::Stopped))
    }

    /// Returns the node's status after its last round.
    pub fn status(&self) -> Arc<Status> {
        self.status.borrow().clone()
    }

    /// Watches the status.
    pub fn watch_status(&self) -> watch::Receiver<Arc<Status>> {
        self.status.clone()
    }

    /// Rotates the keys that encrypt the files on disk. After it returns, everything new is
    /// encrypted with the keyring's current key. A snapshot follows, which replaces data under
    /// older keys; [`Status::keys_in_use`] shows when they are no longer needed.
    pub async fn rotate_keys(&self, keys: Keyring) -> Result<(), RotateError> {
        self.ask(|reply| Command::Rotate { keys, reply }).await.unwrap_or(Err(RotateError::Stopped))
    }

    /// Changes the settings that can change while the node runs.
    pub async fn configure(&self, settings: Settings) {
        // A stopped node needs no settings.
        let _ = self.commands.send(Command::Configure(settings)).await;
    }

    /// Requests a snapshot, and compaction of the log up to it, as soon as there are new entries.
    pub async fn take_snapshot(&self) {
        // A stopped node has no log.
        let _ = self.commands.send(Command::TakeSnapshot).await;
    }

    /// Stops the node and waits until its log is closed. With `hand_over`, a leader first lets
    /// proposals in flight commit and transfers leadership, for at most one election timeout.
    pub async fn stop(&self, hand_over: bool) -> StopReason {
        let _ = self.commands.send(Command::Stop { hand_over }).await;
        self.stopped().await
    }

    /// Resolves with the reason when the node has stopped and its log is closed.
    pub fn stopped(&self) -> impl Future<Output = StopReason> + Send + 'static {
        let mut stopped = self.stopped.clone();
        async move {
            match stopped.wait_for(Option::is_some).await {
                Ok(reason) => reason.clone().unwrap_or(StopReason::Asked),
                Err(_) => StopReason::Fault("the node's task ended without saying why".to_owned()),
            }
        }
    }

    async fn ask<R>(&self, command: impl FnOnce(oneshot::Sender<R>) -> Command) -> Option<R> {
        let (reply, answer) = oneshot::channel();
        self.commands.send(command(reply)).await.ok()?;
        answer.await.ok()
    }
}
