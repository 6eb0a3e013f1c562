//! The replicated objects of a swarm, in memory: ten tables with indexes, transactions, watches and
//! snapshots.
//!
//! # Two versions of the data
//!
//! The *committed* state is what the raft group has agreed on. [`Store::view`] returns it in O(1),
//! without a lock. A view never changes.
//!
//! The *head* exists on the leader only: the committed state plus every transaction that was
//! proposed and is not committed yet. [`Store::update`] runs its closure on the head, so a
//! transaction sees earlier ones even while they are in flight. It becomes one log entry
//! ([`skep_proto::swarmkit::InternalRaftRequest`]), which goes to the [`Proposer`], and the head
//! moves on at once. So transactions do not wait for each other's round trip.
//!
//! ```text
//!               committed                 head
//!   ... ── e7 ── e8 ─┬─ t9 ── t10 ── t11 ──┤
//!                    │   in flight, each with the changes that it makes
//!                    └─ apply(e9 = t9): the changes of t9 are committed, and its caller is told
//! ```
//!
//! When the log returns an entry that this store proposed, the changes computed earlier are
//! committed. Any other entry is decoded and applied action by action, all or nothing. Followers
//! apply every entry this way, so all replicas have the same state after the same entry. If an
//! entry does not fit, this replica has diverged and must stop: [`ApplyError`].
//!
//! The head is discarded when leadership is lost ([`Store::follow`]), when a proposal is refused
//! ([`Store::refused`]), or when another manager's entry is committed before ours. The pending
//! transactions then fail with [`UpdateError::Refused`], which means that they will never commit,
//! or [`UpdateError::Unknown`], which means that they may.
//!
//! # Scope
//!
//! The store is independent of raft: entries leave through [`Proposer`] and come back through
//! [`Store::apply_all`]. It interprets objects only as far as indexes and SwarmKit's rules between
//! objects require. It does not create ids, validate specs or start tasks.
//!
//! # Watching
//!
//! [`Store::watch`] returns a view and a [`Watcher`] for everything after it: every later commit
//! exactly once, as a [`Commit`] with each object before and after. A watcher that falls too far
//! behind gets [`Lagged`] and must start again from a new view.

#![forbid(unsafe_code)]

mod by;
mod entry;
mod error;
mod event;
mod fields;
mod index;
mod key;
mod matching;
mod object;
mod objects;
mod packed;
mod proposer;
mod selector;
mod snapshot;
mod snapshot_edit;
pub mod solo;
mod store;
mod tables;
mod tx;
mod view;
mod watch;
mod writer;

pub use by::By;
pub use error::{
    ApplyError, EntryError, Lagged, RestoreError, ResumeError, StoreError, UpdateError,
};
pub use event::{Action, Change, Commit, Event};
pub use object::{Kind, Object};
pub use packed::plain_entry;
pub use proposer::{Proposer, Refusal};
pub use selector::{Select, Selector};
pub use snapshot::{MeasuredSnapshot, StoreSnapshotCapture, with_membership};
pub use snapshot_edit::{cluster_in, with_cluster};
pub use store::{
    BATCH_BYTES_MAX, BATCH_CHANGES_MAX, BATCH_PART_BYTES_MAX, Clock, IN_FLIGHT_BYTES_EACH_MIN,
    IN_FLIGHT_BYTES_MAX, LogEntry, Store,
};
pub use tables::{Matches, Tables};
pub use tx::Tx;
pub use view::View;
pub use watch::{
    HISTORY_BYTES_MAX, HISTORY_COMMITS_MAX, WATCHER_BYTES_MAX, WATCHER_EVENTS_MAX, Watcher,
};
pub use writer::PROPOSAL_BYTES_MAX;
