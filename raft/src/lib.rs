//! A replicated log: the members of a group agree by Raft on one sequence of entries and on who the
//! members are.
//!
//! The crate treats entries as opaque bytes. You provide four parts, each a trait:
//!
//! | trait | role | included implementation |
//! |---|---|---|
//! | [`StateMachine`] | the replicated state; applies the same entries in the same order on every member | none: this is your program |
//! | [`LogStore`] | this member's log, snapshots and votes on disk | [`storage::FileLog`] |
//! | [`Transport`] | sends messages to the other members | none, since it depends on how members authenticate; see `examples/peers` |
//! | [`Clock`] | the source of ticks | [`TokioClock`], the default of [`start()`] |
//!
//! [`start()`] returns a [`NodeHandle`] for all requests to the running node: propose, read, add
//! and remove members, transfer leadership, stop. Consensus is tikv's `raft` crate; this crate adds
//! what it leaves to its users. The wire format is etcd's `raftpb` with SwarmKit's conf changes, so
//! a group can include stock SwarmKit managers.
//!
//! - A node is one task that owns all state, and one thread that writes the log.
//! - The [`core`](mod@crate::core) below it is a state machine without I/O, clock or random source.
//!   Its inputs are ticks, messages, proposals and reports of completed writes; its outputs say
//!   what to send, persist, apply and answer. The simulation drives the same core.
//!
//! # The smallest node
//!
//! A group of one that counts, in a temporary folder. `examples/` has two complete programs
//! with clients, changing membership and tests against real failures: a key/value store
//! (examples/kv/README.md) and an ordering service.
//!
//! ```
//! use std::sync::Arc;
//!
//! use futures::{FutureExt as _, future::BoxFuture};
//! use skep_raft::storage::{FileLog, FileLogConfig, RealDisk};
//! use skep_raft::*;
//! use tokio::sync::watch;
//!
//! /// Counts entries. The program waits for the count, and for the epoch that proposals need.
//! struct Counter {
//!     count: watch::Sender<u64>,
//!     epoch: watch::Sender<Option<Epoch>>,
//! }
//!
//! impl StateMachine for Counter {
//!     fn apply(&mut self, entries: Vec<Committed>) -> Result<(), ApplyError> {
//!         self.count.send_modify(|count| *count += entries.len() as u64);
//!         Ok(())
//!     }
//!     // The proposal will never commit. Nobody waits for a single one here.
//!     fn refused(&mut self, _: Ticket, _: Refusal) {}
//!     fn leading(&mut self, epoch: Epoch, _: u64) {
//!         self.epoch.send_replace(Some(epoch));
//!     }
//!     fn following(&mut self) {
//!         self.epoch.send_replace(None);
//!     }
//!     fn snapshot(&self) -> SnapshotWriter {
//!         let count = *self.count.borrow();
//!         // A larger group must store all of its members, because `restore` has to return them.
//!         Box::new(move |membership| {
//!             let own = membership.members().next().map(Member::encode).unwrap_or_default();
//!             Ok([&count.to_le_bytes()[..], &own].concat().into())
//!         })
//!     }
//!     fn restore(&mut self, _: u64, data: bytes::Bytes) -> Result<Membership, RestoreError> {
//!         let (count, own) = data.split_first_chunk().ok_or_else(|| RestoreError::new("short"))?;
//!         self.count.send_replace(u64::from_le_bytes(*count));
//!         Ok(Membership::new(Member::decode(own), []))
//!     }
//! }
//!
//! /// There are no other members.
//! struct Nobody;
//!
//! impl Transport for Nobody {
//!     fn send(&self, _: &Member, _: skep_proto::raftpb::Message) {}
//!     fn members_changed(&self, _: &Membership, _: RaftId) {}
//!     fn probe(&self, addr: &str) -> BoxFuture<'static, Result<(), ProbeError>> {
//!         std::future::ready(Err(ProbeError(format!("{addr}: there is nobody")))).boxed()
//!     }
//! }
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let folder = tempfile::tempdir()?;
//! // Encrypts the log. A real node stores the key, since it needs it after a restart.
//! let keys = Keyring { current: DataKey::new([7; 32]), older: vec![] };
//! for life in 1..=2 {
//!     let disk = Arc::new(RealDisk::open(folder.path())?);
//!     let log = FileLog::new(disk, &keys, FileLogConfig::default());
//!     let (count, epoch) = (watch::Sender::new(0), watch::Sender::new(None));
//!     let (mut counted, mut leads) = (count.subscribe(), epoch.subscribe());
//!     let way = match life {
//!         1 => Start::Bootstrap { node_id: "one".into(), addr: "nowhere:0".into() },
//!         _ => Start::Restart,
//!     };
//!     let config = Config::new(Timing::fast(), 1);
//!     let machine = Counter { count, epoch };
//!     let node = start(config, way, log, machine, Arc::new(Nobody)).await?;
//!
//!     // In a group of one the node leads within moments. All earlier entries have been applied by then.
//!     let epoch = leads.wait_for(Option::is_some).await?.unwrap();
//!     assert_eq!(*counted.borrow(), 3 * (life - 1));
//!     // Proposals are pipelined. Each comes back through `apply` when it is committed.
//!     for ticket in 1..=3 {
//!         node.propose(epoch, Ticket(ticket), "one more".into())?;
//!     }
//!     counted.wait_for(|count| *count == 3 * life).await?;
//!     node.stop(true).await;
//! }
//! # Ok(()) }
//! ```
//!
//! # The life of a write
//!
//! ```text
//!  propose(epoch, ticket) ──Err──▶ refused for good; the epoch has ended
//!        │ Ok
//!        ▼
//!     queued ─────────────────────┐ another proposal of its epoch was refused before it
//!        │ the node's next round  │ (too large, too much in flight), or the node is stopping
//!        ▼                        ▼
//!     appended ──────────────▶ refused(ticket)      will never commit
//!        │  │ leadership is lost
//!        │  └────────────────▶ following()          may commit yet: then apply(…) without a ticket,
//!        │ to the disk here,                        here and everywhere, or be replaced by another entry
//!        │ and to all members at once
//!        ▼
//!     durable on a majority
//!        │ the commit index moves past it
//!        ▼
//!     committed: survives any failure of a minority
//!        │ durable here too
//!        ▼
//!     apply(… ticket …) ─────▶ answer your client
//!        │
//!        ▼
//!     in a snapshot, and then gone from the log
//! ```
//!
//! # What is persisted before what is sent
//!
//! A follower's responses and a candidate's vote requests are sent only after the entries, term and
//! vote that they depend on are durable. A leader sends appends at once, in parallel with its own
//! write; its own copy counts towards the quorum only when that write is done. Many writes can be
//! in flight. They complete in order, and the log writer merges queued writes into one. A new
//! commit index does not cause a write: it is saved with the next write, at the next tick at the
//! latest.
//!
//! If a write or fsync fails, the node stops, because the contents of the disk are then unknown.
//! Acknowledged writes are on a quorum of disks, so nothing is lost.
//!
//! A member captures its own snapshot in O(1) between two entries. Another thread writes it to a
//! temporary file while the log continues ([`SnapshotStage`]). Log entries are dropped only after
//! the log lists the snapshot.
//!
//! # When a proposal is final
//!
//! - [`StateMachine::apply`] with the proposal's [`Ticket`]: the entry is durable on a quorum and
//!   here. Every member applies it at the same index.
//! - [`StateMachine::refused`]: the proposal will never be applied, and neither will any later
//!   proposal of the same [`Epoch`]. Proposals build on each other, so the committed entries of an
//!   epoch are always a prefix of what was proposed.
//! - [`StateMachine::following`]: the outcome is unknown. If the entry commits later, it is applied
//!   without a ticket.
//!
//! Only the leader proposes; nothing is forwarded. A new leader acts as one (`leading` is called)
//! only after it has applied everything up to its election.
//!
//! # How reads are linearizable
//!
//! [`NodeHandle::read_barrier`] asks the leader for its commit index. The leader answers after a
//! quorum has confirmed its leadership, and the barrier returns when that index is applied here. A
//! read after the barrier sees every write that was acknowledged anywhere before the barrier was
//! requested. Waiting barriers share one round. A barrier requested during a round waits for the
//! next one, because the current round may have started before a write that the reader must see. No
//! clock is involved.
//!
//! # When the leader fails
//!
//! Followers elect another one after an election timeout without a heartbeat. If the transport
//! reports closed connections ([`NodeHandle::report_disconnected`]) and implements
//! [`Transport::is_gone`], they do not wait that long for a leader whose process or machine has
//! died. A leader that stops transfers its leadership first.
//!
//! A group with pre-votes becomes quiet after five election timeouts without a new entry: its
//! leader sends one heartbeat in an election timeout. A member that falls silent then is noticed up
//! to one election timeout later. A closed connection is still noticed at once.
//!
//! # How the membership changes
//!
//! The leader proposes changes through the log, one member at a time.
//!
//! - A joiner must pass a health check at its address. It gets a random raft id that was never
//!   used. A known node keeps its id, and its address is updated if it has moved. Until then, other
//!   members learn its new address from its vote requests ([`Config::addr`]).
//! - A member is not removed if too few of the remaining members are reachable. None is added if
//!   the enlarged group would have too few reachable members ([`check_join`]).
//! - Removed ids are kept for good in the log and in every snapshot. They are never reused, and
//!   messages from them are rejected with [`StepError::Removed`], which tells the sender that it
//!   was removed.
//! - Raft's own configuration always follows the log, even if the membership rules reject a change,
//!   so that all members count the same voters.
//! - A new member can be a learner first ([`NodeHandle::join_as_learner`]): it gets its vote when
//!   it has caught up, so it cannot cost the group its quorum before. SwarmKit's managers have no
//!   learners.
//! - Joint consensus is not used, because SwarmKit does not support it.
//!
//! # What a restart loads
//!
//! The newest snapshot, the entries after it, and the hard state. Entries known to be committed are
//! applied again, including membership changes. Later entries are committed or replaced by the next
//! leader. A group of one elects itself at once. [`Start::ForceNewCluster`] recovers from a
//! permanent loss of quorum: it continues alone with everything in its log, and removes all other
//! members for good.
//!
//! A node that lost its log must not come back under its old raft id, because it has forgotten its
//! votes. Remove it, and let it join under a new node id ([`NodeHandle::join`] returns the old raft
//! id for a known node id). The program decides which [`Start`] applies; `examples/peers` shows how
//! to do that with a static list of nodes.
//!
//! # Malformed messages
//!
//! A malformed message cannot crash the process or corrupt the log. Each message is checked for
//! shape, bounds and order ([`message_check`]), and then against this member's log, before it
//! reaches the raft library, which panics on invalid input. If the library panics nevertheless, the
//! node stops with [`StopReason::Fault`] and the process goes on. Raft does not tolerate malicious
//! members: they are authenticated by certificate and trusted.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod clock;
mod conf_change;
mod config;
pub mod core;
mod errors;
mod keyring;
mod log;
mod log_store;
mod membership;
pub mod message_check;
mod node;
#[cfg(any(test, feature = "sim"))]
pub mod sim;
mod slog_bridge;
mod state_machine;
mod status;
pub mod storage;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod timing;
mod transport;
mod types;
mod wire;

pub use clock::{Clock, TokioClock};
pub use config::{Config, PROPOSAL_BYTES_MAX, Settings, Start};
pub use errors::{
    Joined, MembershipError, ReadError, RotateError, StartError, StepError, StopReason,
    TransferError,
};
pub use keyring::{DataKey, KeyId, Keyring};
pub use log_store::{
    Batch, Entry, EntryKind, HardState, Identity, LogStore, Recovered, Sizes, Snapshot,
    SnapshotMeta, SnapshotStage, StageError, StagedSnapshot, StorageError,
};
pub use membership::{
    Member, Membership, MembershipRuleError, check_join, dead_to_remove, quorum, tolerated_failures,
};
pub use node::{NodeHandle, start, start_with_clock};
pub use state_machine::{
    ApplyError, Committed, Refusal, RestoreError, SnapshotContents, SnapshotError, SnapshotWriter,
    StateMachine,
};
pub use status::{PeerProgress, PeerState, PeerStatus, Role, Status};
pub use timing::Timing;
pub use transport::{ProbeError, Transport};
pub use types::{Epoch, RaftId, Ticket};
