//! The records inside the encrypted frames, as protobuf messages. Fields are only ever added.

use bytes::Bytes;
use prost::Message;

use crate::{Entry, EntryKind, HardState, Identity, Member, RaftId, SnapshotMeta};

/// A frame of the log file: one batch.
#[derive(Clone, PartialEq, Message)]
pub struct FrameRecord {
    /// The state after this batch.
    #[prost(message, required, tag = "1")]
    pub state: StateRecord,
    /// The header of the log file. Only the first frame of a file has it.
    #[prost(message, optional, tag = "2")]
    pub head: Option<HeadRecord>,
    /// The last entries up to `state.last`, which determines their indexes.
    #[prost(message, repeated, tag = "3")]
    pub entries: Vec<EntryRecord>,
}

impl FrameRecord {
    /// Builds the record of an appended batch.
    pub fn batch(state: StateRecord, entries: &[Entry]) -> Self {
        Self { state, head: None, entries: entries.iter().map(EntryRecord::new).collect() }
    }

    /// Removes the entries from the record and returns them with their indexes. Returns `None` if
    /// an entry type is unknown or there are too many entries.
    pub fn take_entries(&mut self) -> Option<Vec<Entry>> {
        let records = std::mem::take(&mut self.entries);
        let first = (self.state.last + 1).checked_sub(records.len() as u64)?;
        (first..).zip(records).map(|(index, record)| record.into_entry(index)).collect()
    }
}

/// Data that only the first frame of a file has.
#[derive(Clone, PartialEq, Message)]
pub struct HeadRecord {
    #[prost(message, required, tag = "1")]
    pub identity: IdentityRecord,
    /// All batches up to this one were on disk before the file was renamed.
    #[prost(uint64, tag = "2")]
    pub whole_through: u64,
}

/// An entry. Its position in the frame determines its index.
#[derive(Clone, PartialEq, Message)]
pub struct EntryRecord {
    #[prost(uint64, tag = "1")]
    term: u64,
    /// 0 normal, 1 ConfChange, 2 ConfChangeV2, as on the wire.
    #[prost(uint32, tag = "2")]
    kind: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

impl EntryRecord {
    pub fn new(entry: &Entry) -> Self {
        let kind = match entry.kind {
            EntryKind::Normal => 0,
            EntryKind::ConfChange => 1,
            EntryKind::ConfChangeV2 => 2,
        };
        Self { term: entry.term, kind, data: entry.data.clone() }
    }

    /// Converts the record to an entry. Returns `None` for an unknown entry type.
    fn into_entry(self, index: u64) -> Option<Entry> {
        let kind = match self.kind {
            0 => EntryKind::Normal,
            1 => EntryKind::ConfChange,
            2 => EntryKind::ConfChangeV2,
            _ => return None,
        };
        Some(Entry { index, term: self.term, kind, data: self.data })
    }
}

/// The hard state, the range of the log and the list of snapshots. Written with every batch.
#[derive(Clone, PartialEq, Message)]
pub struct StateRecord {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The raft id that this member voted for, or 0 if it has not voted.
    #[prost(uint64, tag = "2")]
    pub vote: u64,
    #[prost(uint64, tag = "3")]
    pub commit: u64,
    /// Entries up to here were compacted or replaced by a snapshot.
    #[prost(uint64, tag = "4")]
    pub compacted: u64,
    /// The last entry of the log; equal to `compacted` if there is none.
    #[prost(uint64, tag = "5")]
    pub last: u64,
    /// The valid snapshots, oldest first.
    #[prost(message, repeated, tag = "6")]
    pub snapshots: Vec<SnapshotRecord>,
}

impl StateRecord {
    pub fn hard_state(&self) -> HardState {
        HardState {
            term: self.term,
            vote: (self.vote != 0).then_some(RaftId(self.vote)),
            commit: self.commit,
        }
    }

    pub fn set_hard_state(&mut self, hard_state: &HardState) {
        self.term = hard_state.term;
        self.vote = hard_state.vote.map_or(0, |id| id.0);
        self.commit = hard_state.commit;
    }
}

/// A complete snapshot on disk.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SnapshotRecord {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The key that encrypted it.
    #[prost(uint32, tag = "3")]
    pub key: u32,
    /// Its file size.
    #[prost(uint64, tag = "4")]
    pub file_bytes: u64,
}

/// The first chunk of a snapshot file.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotHeader {
    #[prost(uint64, repeated, tag = "1")]
    voters: Vec<u64>,
    /// Total length of the data in all further chunks.
    #[prost(uint64, tag = "2")]
    pub data_bytes: u64,
}

impl SnapshotHeader {
    pub fn new(meta: &SnapshotMeta, data_bytes: u64) -> Self {
        Self { voters: meta.voters.iter().map(|id| id.0).collect(), data_bytes }
    }

    pub fn into_meta(self, index: u64, term: u64) -> SnapshotMeta {
        SnapshotMeta { index, term, voters: self.voters.into_iter().map(RaftId).collect() }
    }
}

/// The member's identity.
#[derive(Clone, PartialEq, Message)]
pub struct IdentityRecord {
    #[prost(bytes = "vec", tag = "1")]
    own: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    peers: Vec<Vec<u8>>,
}

impl IdentityRecord {
    pub fn new(identity: &Identity) -> Self {
        Self {
            own: identity.own.encode(),
            peers: identity.peers.iter().map(Member::encode).collect(),
        }
    }

    /// Decodes the identity. Returns `None` if a member record is invalid.
    pub fn into_identity(self) -> Option<Identity> {
        Some(Identity {
            own: Member::decode(&self.own)?,
            peers: self.peers.iter().map(|peer| Member::decode(peer)).collect::<Option<_>>()?,
        })
    }
}
