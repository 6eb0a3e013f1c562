//! Tracks permanent refusals between this member and its peers, in either direction. Other failures
//! are temporary, but raft cannot tell the two apart.

use std::{collections::BTreeMap, fmt, sync::Arc};

use skep_ca::Distrust;
use skep_proto::version::TooOld;
use skep_raft::RaftId;
use tokio::sync::watch;
use tonic::Status;

use crate::{
    removed::{self, NODE_REMOVED},
    versions,
};

/// Why a peer refuses this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RefusalReason {
    /// The peer says that this member's node was removed from the cluster. A single manager may be
    /// wrong, so ask the leader before anything is deleted.
    #[error("it says that this node {NODE_REMOVED}")]
    NodeRemoved,
    /// One of the two does not trust the other's certificate.
    #[error(transparent)]
    Distrust(#[from] Distrust),
    /// The peer runs a release that is too old for this one.
    #[error("it {0}")]
    TooOld(TooOld),
}

impl RefusalReason {
    fn of(status: &Status) -> Option<RefusalReason> {
        if removed::is_node_refusal(status) {
            return Some(RefusalReason::NodeRemoved);
        }
        if let Some(old) = versions::too_old(status) {
            return Some(RefusalReason::TooOld(old));
        }
        Distrust::cause_of(status).map(RefusalReason::Distrust)
    }
}

/// A peer's refusal. It is kept until the peer accepts a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The peer's address.
    pub addr: String,
    /// Why it refuses.
    pub reason: RefusalReason,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.reason {
            RefusalReason::TooOld(old) => f.write_str(&versions::refusal_text(&self.addr, old)),
            reason => write!(f, "the manager at {} refuses this one: {reason}", self.addr),
        }
    }
}

/// The refusals of all peers. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Refusals(Arc<watch::Sender<BTreeMap<RaftId, Refusal>>>);

impl Refusals {
    pub fn watch(&self) -> watch::Receiver<BTreeMap<RaftId, Refusal>> {
        self.0.subscribe()
    }

    /// Records and logs the status of a failed send, if it is a permanent refusal.
    pub fn note(&self, peer: RaftId, addr: &str, status: &Status) {
        let Some(reason) = RefusalReason::of(status) else { return };
        let refusal = Refusal { addr: addr.to_owned(), reason };
        self.0.send_if_modified(|all| {
            let is_new = all.get(&peer) != Some(&refusal);
            if is_new {
                tracing::warn!(%peer, "{refusal}");
                all.insert(peer, refusal);
            }
            is_new
        });
    }

    /// Forgets the refusal of a peer that accepts messages again, or is no longer a member.
    pub fn clear(&self, peer: RaftId) {
        self.0.send_if_modified(|all| all.remove(&peer).is_some());
    }
}
