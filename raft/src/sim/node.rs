//! A simulated member: what the node's task and its log writer do, in one thread and in virtual
//! time.
//!
//! Keep it in step with the node's task: the same proposal queue, the same merging of batches, the
//! same order of outputs.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use skep_proto::raftpb;

use super::invariants::{AppliedOnce, LogView};
use super::program::{Host, ReadToken};
use super::sabotage::Sabotage;
use crate::core::{Core, RequestId};
use crate::node::proposals::Proposals;
use crate::storage::sim_disk::SimDisk;
use crate::storage::{FileLog, FileLogConfig};
use crate::{
    Batch, DataKey, Identity, KeyId, Keyring, LogStore, Member, RaftId, Recovered, Sizes, Snapshot,
    SnapshotStage, StagedSnapshot, StorageError, Ticket,
};

/// A machine that can run a member.
pub struct Place<M> {
    /// The disk.
    pub disk: SimDisk,
    /// Number of members that have run here; part of the node id.
    pub incarnation: u32,
    /// Number of addresses that this place has had.
    pub address: u32,
    /// The raft id of the member whose state is on the disk.
    pub raft_id: Option<RaftId>,
    pub state: State<M>,
    /// Tick length here, because clocks differ.
    pub tick_ms: u64,
    /// The time at which the member here died. It stays down until all faults end, or for good.
    pub died_ms: Option<u64>,
    /// The process is paused until then.
    pub paused_until_ms: u64,
    /// Writes are slow until then.
    pub stalled_until_ms: u64,
    /// Messages to and from here are slow until then.
    pub slow_until_ms: u64,
    /// Whether a disk fault was injected here, so that a storage error is expected.
    pub disk_fails: bool,
    /// Whether the program version here supports the newest entry format.
    pub newest_format: bool,
    /// Whether members here send snapshots like etcd's raft: with the configuration at the
    /// snapshot's index, which lacks members that were added later.
    pub etcd_snapshots: bool,
}

/// The state of a place.
pub enum State<M> {
    /// There is no member and no state.
    Empty,
    /// A member with an empty disk waits to be added.
    Joining,
    /// There is a member's state on the disk, but no process.
    Down,
    /// A member is running.
    Up(Box<Running<M>>),
}

impl<M> Place<M> {
    pub fn new(number: usize, tick_ms: u64) -> Self {
        Self {
            disk: SimDisk::new(format!("place{number}")),
            incarnation: 0,
            address: 0,
            raft_id: None,
            state: State::Empty,
            tick_ms,
            died_ms: None,
            paused_until_ms: 0,
            stalled_until_ms: 0,
            slow_until_ms: 0,
            disk_fails: false,
            newest_format: true,
            etcd_snapshots: false,
        }
    }

    pub fn running(&self) -> Option<&Running<M>> {
        match &self.state {
            State::Up(running) => Some(running),
            _ => None,
        }
    }

    pub fn running_mut(&mut self) -> Option<&mut Running<M>> {
        match &mut self.state {
            State::Up(running) => Some(running),
            _ => None,
        }
    }
}

/// A running member instance.
pub struct Running<M> {
    pub life: u32,
    pub host: Host,
    pub core: Core,
    pub machine: M,
    pub proposals: Arc<Proposals>,
    pub log: SimLog,
    /// Queue of the log writer.
    pub queue: VecDeque<Work>,
    /// The log writer is working on the first task.
    pub writing: bool,
    pub view: LogView,
    pub replica: AppliedOnce,
    pub requests: BTreeMap<RequestId, Asked>,
    pub last_request: u64,
    /// When the clock should tick next.
    pub next_tick_ms: u64,
    /// A commit notification is scheduled.
    pub notify_scheduled: bool,
    /// Whether the last call to the state machine was `leading`, not `following`.
    pub leading: bool,
    /// The index of the last snapshot restored from a leader. Until that snapshot is written, the
    /// state machine is ahead of the core's applied index.
    pub restoring: u64,
    /// For [`Sabotage::SkipEpochRefusal`]: proposals by ticket, and those to propose again.
    pub kept: BTreeMap<Ticket, Bytes>,
    pub again: Vec<Ticket>,
}

/// The purpose of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asked {
    Read(ReadToken),
    Join { place: usize, incarnation: u32 },
    Remove(RaftId),
    Transfer,
}

/// A task for the log writer.
pub enum Work {
    Append { number: u64, batch: Batch },
    SaveSnapshot(StagedSnapshot),
    ReadSnapshot { to: Member, message: Box<raftpb::Message> },
    Compact(u64),
}

/// Returns the node id of a member. A new incarnation at the same place is a different node.
pub fn node_id(place: usize, incarnation: u32) -> String {
    format!("node{place}.{incarnation}")
}

/// Returns the address with this number of a place. No address is used twice.
pub fn addr(place: usize, address: u32) -> String {
    format!("place{place}:{address}")
}

/// Returns the keyring of all simulated disks.
pub fn keys() -> Keyring {
    Keyring { current: DataKey::new([0x5a; 32]), older: Vec::new() }
}

/// The real log with checks, and with an injected bug if requested.
pub struct SimLog {
    inner: FileLog,
    sabotage: Option<Sabotage>,
    /// The log as loaded or created.
    pub view: LogView,
    /// The last entry in the member's snapshot.
    pub snapshot_index: u64,
    /// The member's id.
    pub own: Option<RaftId>,
}

impl SimLog {
    pub fn new(disk: &SimDisk, sabotage: Option<Sabotage>) -> Self {
        // Small enough to take effect in most histories.
        let config = FileLogConfig { garbage_bytes_max: 32 << 10, ..FileLogConfig::default() };
        let inner = FileLog::new(Arc::new(disk.clone()), &keys(), config);
        Self { inner, sabotage, view: LogView::default(), snapshot_index: 0, own: None }
    }

    fn spoil(&self, recovered: &mut Recovered) {
        match self.sabotage {
            Some(Sabotage::LoseVote) => recovered.hard_state.vote = None,
            Some(Sabotage::TruncateCommitted) => {
                let keep = recovered.entries.len().saturating_sub(3);
                recovered.entries.truncate(keep);
                let base = recovered.snapshot.as_ref().map_or(0, |s| s.meta.index);
                let last = recovered.entries.last().map_or(base, |entry| entry.index).max(base);
                recovered.hard_state.commit = recovered.hard_state.commit.min(last);
            }
            _ => {}
        }
    }
}

impl LogStore for SimLog {
    fn load(&mut self) -> Result<Option<Recovered>, StorageError> {
        let mut found = self.inner.load()?;
        if let Some(recovered) = &mut found {
            self.spoil(recovered);
            self.view = LogView::found(recovered);
            self.snapshot_index = recovered.snapshot.as_ref().map_or(0, |s| s.meta.index);
            self.own = Some(recovered.identity.own.raft_id);
        }
        Ok(found)
    }

    fn create(&mut self, identity: &Identity) -> Result<(), StorageError> {
        self.own = Some(identity.own.raft_id);
        self.inner.create(identity)
    }

    fn append(&mut self, batch: &Batch) -> Result<(), StorageError> {
        self.inner.append(batch)
    }

    fn snapshot_stage(&self) -> Arc<dyn SnapshotStage> {
        self.inner.snapshot_stage()
    }

    fn save_snapshot(&mut self, staged: StagedSnapshot) -> Result<bool, StorageError> {
        self.inner.save_snapshot(staged)
    }

    fn read_snapshot(&mut self) -> Result<Option<Snapshot>, StorageError> {
        self.inner.read_snapshot()
    }

    fn compact(&mut self, through: u64) -> Result<(), StorageError> {
        self.inner.compact(through)
    }

    fn rotate(&mut self, keys: Keyring) -> Result<(), StorageError> {
        self.inner.rotate(keys)
    }

    fn keys_in_use(&self) -> std::collections::BTreeSet<KeyId> {
        self.inner.keys_in_use()
    }

    fn sizes(&self) -> Sizes {
        self.inner.sizes()
    }
}
