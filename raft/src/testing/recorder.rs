//! A state machine that records its calls. Clones share the record.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;

use crate::{
    ApplyError, Committed, Epoch, Member, Membership, RaftId, Refusal, RestoreError,
    SnapshotWriter, StateMachine, Ticket,
};

/// A call other than `apply`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    Leading(Epoch),
    Following,
    Refused(Ticket, Refusal),
    Committed(Ticket),
    Restored(u64),
}

/// A state machine that records the applied entries and all other calls.
#[derive(Clone, Default)]
pub struct Recorder {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    entries: Vec<String>,
    seen: Vec<Seen>,
    fail: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Image {
    #[prost(string, repeated, tag = "1")]
    entries: Vec<String>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    members: Vec<Vec<u8>>,
    #[prost(uint64, repeated, tag = "3")]
    removed: Vec<u64>,
    #[prost(uint64, repeated, tag = "4")]
    learners: Vec<u64>,
}

impl Recorder {
    /// Returns all applied entries, in order.
    pub fn entries(&self) -> Vec<String> {
        self.inner.lock().entries.clone()
    }

    /// Returns the recorded calls, in order.
    pub fn seen(&self) -> Vec<Seen> {
        self.inner.lock().seen.clone()
    }

    /// Returns the recorded calls, and clears them.
    pub fn take_seen(&self) -> Vec<Seen> {
        std::mem::take(&mut self.inner.lock().seen)
    }

    /// Makes `apply` fail from now on.
    pub fn fail(&self) {
        self.inner.lock().fail = true;
    }
}

impl StateMachine for Recorder {
    fn apply(&mut self, entries: Vec<Committed>) -> Result<(), ApplyError> {
        let mut inner = self.inner.lock();
        for entry in entries {
            if inner.fail {
                return Err(ApplyError::new("told to fail"));
            }
            assert!(!entry.data.is_empty(), "an empty entry reached the state machine");
            inner.entries.push(String::from_utf8_lossy(&entry.data).into_owned());
            inner.seen.extend(entry.ticket.map(Seen::Committed));
        }
        Ok(())
    }

    fn refused(&mut self, ticket: Ticket, why: Refusal) {
        self.inner.lock().seen.push(Seen::Refused(ticket, why));
    }

    fn leading(&mut self, epoch: Epoch, _commit_index: u64) {
        self.inner.lock().seen.push(Seen::Leading(epoch));
    }

    fn following(&mut self) {
        self.inner.lock().seen.push(Seen::Following);
    }

    fn snapshot(&self) -> SnapshotWriter {
        let entries = self.inner.lock().entries.clone();
        Box::new(move |membership| {
            let members = membership.members().map(Member::encode).collect();
            let removed = membership.removed().map(|id| id.0).collect();
            let learners = membership.learners().map(|id| id.0).collect();
            Ok(Image { entries, members, removed, learners }.encode_to_vec().into())
        })
    }

    fn restore(&mut self, index: u64, data: Bytes) -> Result<Membership, RestoreError> {
        let image = Image::decode(data).map_err(RestoreError::new)?;
        let members: Option<Vec<_>> =
            image.members.iter().map(|member| Member::decode(member)).collect();
        let members = members.ok_or_else(|| RestoreError::new("a member cannot be read"))?;
        let mut inner = self.inner.lock();
        inner.entries = image.entries;
        inner.seen.push(Seen::Restored(index));
        Ok(Membership::new(members, image.removed.into_iter().map(RaftId))
            .with_learners(image.learners.into_iter().map(RaftId)))
    }
}
