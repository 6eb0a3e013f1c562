//! The raft transport between managers.
//!
//! Each peer has its own bounded outbox and task, so that a slow peer does not delay others. Skep
//! peers get one long stream of frames. SwarmKit managers answer `UNIMPLEMENTED` to it and get one
//! call per message. In both cases, snapshots are sent in parts over a separate connection, so that
//! they do not delay heartbeats.
//!
//! Messages are not retried or stored. Raft compensates for lost messages if it is told of them.

mod frames;
mod outbox;
mod payloads;
mod peer;
pub(crate) mod presence;
mod probe;
mod refusal;
mod reports;
mod swarmkit;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{
            AtomicUsize,
            Ordering::{AcqRel, Relaxed, Release},
        },
    },
};

use arc_swap::ArcSwap;
use dashmap::DashMap;
use futures::{FutureExt as _, future::BoxFuture};
use skep_proto::raftpb::{self, MessageType};
use skep_raft::{Member, Membership, ProbeError, RaftId, Transport};
use skep_work::Activity;
use tokio::{
    runtime::Handle,
    sync::{Semaphore, watch},
};
use tonic::Status;

pub use outbox::{OUTBOX_BYTES_MAX, OUTBOX_MESSAGES_MAX};
pub use payloads::StockPayloads;
pub use peer::{BACKOFF_MAX, SEND_TIMEOUT, resolve};
pub use probe::{ManagerKind, PROBE_TIMEOUT, has_feature, knows_learners, manager_kind, probe};
pub use refusal::{Refusal, RefusalReason};
pub use reports::Reports;
pub use swarmkit::SNAPSHOT_STALL;

use self::{
    outbox::Dropped,
    payloads::{Plain, rewrite_snapshot},
    peer::Peer,
    probe::kind_behind,
    refusal::Refusals,
    swarmkit::{Call, send, send_snapshot},
};
use crate::{pool::ChannelPool, removed};

/// Maximum concurrent messages to members with unknown addresses, which are rare.
const UNRESOLVED_MAX: usize = 64;

/// The transport. Clones share it.
#[derive(Clone)]
pub struct GrpcTransport {
    inner: Arc<Inner>,
}

struct Inner {
    pool: ChannelPool,
    payloads: Arc<dyn StockPayloads>,
    runtime: Handle,
    reports: OnceLock<Arc<dyn Reports>>,
    peers: DashMap<RaftId, Arc<Peer>>,
    members: ArcSwap<Membership>,
    refusals: Refusals,
    unresolved: Arc<Semaphore>,
    /// Counts address lookups, to choose the member to ask round-robin.
    resolver_turn: AtomicUsize,
}

/// Dropping the last clone closes all connections.
impl Drop for Inner {
    fn drop(&mut self) {
        for entry in &self.peers {
            entry.value().abort();
        }
    }
}

impl Inner {
    /// Returns the address of a reachable member that can be asked for another's address. Members
    /// are chosen round-robin, because any of them may have an outdated membership too.
    fn resolver(&self, about: Option<RaftId>) -> Option<String> {
        let others = self.peers.iter().filter(|entry| Some(*entry.key()) != about);
        let reachable = others
            .filter_map(|entry| Some((entry.value().reachable_since()?, entry.value().addr())));
        let mut reachable: Vec<_> = reachable.collect();
        reachable.sort_unstable();
        let turn = self.resolver_turn.fetch_add(1, Relaxed).checked_rem(reachable.len())?;
        Some(reachable.swap_remove(turn).1)
    }
}

impl GrpcTransport {
    /// Creates a transport without peers. Must be called within a tokio runtime, which runs its
    /// tasks.
    ///
    /// Use a dedicated pool. On connections that also carry the forwarded calls of thousands of
    /// workers, heartbeats would be delayed.
    pub fn new(pool: ChannelPool) -> Self {
        Self::with_payloads(pool, Arc::new(Plain))
    }

    /// Like [`new`](Self::new), for payloads that must be converted for stock managers.
    pub fn with_payloads(pool: ChannelPool, payloads: Arc<dyn StockPayloads>) -> Self {
        Self {
            inner: Arc::new(Inner {
                pool,
                payloads,
                runtime: Handle::current(),
                reports: OnceLock::new(),
                peers: DashMap::new(),
                members: ArcSwap::default(),
                refusals: Refusals::default(),
                unresolved: Arc::new(Semaphore::new(UNRESOLVED_MAX)),
                resolver_turn: AtomicUsize::new(0),
            }),
        }
    }

    /// Sets the receiver of delivery reports: the raft node's handle, which is created after the
    /// transport. Messages are dropped before that. Only the first call has an effect.
    pub fn report_to(&self, reports: Arc<dyn Reports>) {
        let _ = self.inner.reports.set(reports);
    }

    /// The connections to the peers.
    pub(crate) fn pool(&self) -> &ChannelPool {
        &self.inner.pool
    }

    /// Subscribes to the members that refuse this one permanently, each with its reason.
    pub fn refusals(&self) -> watch::Receiver<BTreeMap<RaftId, Refusal>> {
        self.inner.refusals.watch()
    }

    /// Records that a message from this member has arrived. If its sender is in a backoff delay, it
    /// retries at once.
    pub fn mark_alive(&self, raft_id: RaftId) {
        if let Some(peer) = self.peer(raft_id) {
            peer.retry_now();
        }
    }

    fn peer(&self, raft_id: RaftId) -> Option<Arc<Peer>> {
        self.inner.peers.get(&raft_id).map(|entry| entry.value().clone())
    }

    /// The peer with this id, created if necessary.
    fn peer_at(&self, raft_id: RaftId, addr: &str, reports: &Arc<dyn Reports>) -> Arc<Peer> {
        if let Some(peer) = self.peer(raft_id) {
            return peer;
        }
        let mut made = None;
        let peer = self
            .inner
            .peers
            .entry(raft_id)
            .or_insert_with(|| {
                made.insert(Peer::new(raft_id, addr, self.inner.refusals.clone())).clone()
            })
            .value()
            .clone();
        if let Some(made) = made {
            // Weak, so that the peers' tasks end with the last clone of the transport.
            let inner = Arc::downgrade(&self.inner);
            let resolvers = Arc::new(move || inner.upgrade()?.resolver(Some(raft_id)));
            let pool = self.inner.pool.clone();
            let payloads = self.inner.payloads.clone();
            self.inner.runtime.spawn(made.run(pool, payloads, reports.clone(), resolvers));
        }
        peer
    }

    /// Sends a snapshot in the background, on its own connection. Reports failure at once if the
    /// peer is already being sent one.
    fn snapshot(&self, peer: Arc<Peer>, message: raftpb::Message, reports: Arc<dyn Reports>) {
        if peer.snapshot_under_way.swap(true, AcqRel) {
            reports.snapshot(peer.id, false);
            return;
        }

        let pool = self.inner.pool.clone();
        let (payloads, members) = (self.inner.payloads.clone(), self.inner.members.load_full());
        self.inner.runtime.spawn(async move {
            let addr = peer.addr();
            let sending = async {
                let channel =
                    pool.apart(&addr).map_err(|error| Status::unavailable(error.to_string()))?;
                let message = match kind_behind(channel.clone()).await? {
                    ManagerKind::Skep => message,
                    ManagerKind::Stock => rewrite_snapshot(message, payloads, members).await?,
                };
                send_snapshot(channel, message).await
            };

            let outcome = sending.await;
            peer.snapshot_under_way.store(false, Release);
            match outcome {
                Ok(()) => {
                    peer.arrived(&*reports);
                    reports.snapshot(peer.id, true);
                }
                Err(status) => {
                    tracing::warn!(failing = Activity::RaftSnapshot.id(), peer = %peer.id, addr, "snapshot not delivered: {}", skep_ca::error_text::of_call(&status));
                    if removed::is_signal(&status) {
                        reports.removed();
                    }
                    peer.lost(&*reports);
                    reports.snapshot(peer.id, false);
                }
            }
        });
    }

    /// Sends a message to a member with an unknown address, after asking another member for it.
    fn send_unresolved(&self, to: RaftId, message: raftpb::Message, reports: Arc<dyn Reports>) {
        let lost = move |reports: &dyn Reports, snapshot: bool| {
            reports.unreachable(to);
            if snapshot {
                reports.snapshot(to, false);
            }
        };
        let snapshot = message.r#type() == MessageType::MsgSnap;
        let (Some(resolver), Ok(permit)) =
            (self.inner.resolver(None), self.inner.unresolved.clone().try_acquire_owned())
        else {
            return lost(&*reports, snapshot);
        };

        let (pool, payloads) = (self.inner.pool.clone(), self.inner.payloads.clone());
        self.inner.runtime.spawn(async move {
            let _permit = permit;
            let sending = async {
                let addr = resolve(&pool, &resolver, to).await?;
                let channel = pool.get(&addr).map_err(|e| Status::unavailable(e.to_string()))?;
                send(channel, message, &*payloads, &mut Call::Stream).await
            };

            match tokio::time::timeout(2 * SEND_TIMEOUT, sending).await {
                Ok(Ok(())) if snapshot => reports.snapshot(to, true),
                Ok(Ok(())) => {}
                failure => {
                    tracing::debug!(peer = %to, resolver, "message to an unknown member lost: {failure:?}");
                    lost(&*reports, snapshot);
                }
            }
        });
    }
}

impl Transport for GrpcTransport {
    fn send(&self, to: &Member, message: raftpb::Message) {
        let Some(reports) = self.inner.reports.get() else { return };
        let snapshot = message.r#type() == MessageType::MsgSnap;
        if self.inner.members.load().is_removed(to.raft_id) {
            if snapshot {
                reports.snapshot(to.raft_id, false);
            }
            return;
        }
        if to.addr.is_empty() && self.peer(to.raft_id).is_none() {
            return self.send_unresolved(to.raft_id, message, reports.clone());
        }
        let peer = self.peer_at(to.raft_id, &to.addr, reports);
        peer.set_reported_addr(&to.addr);
        if snapshot {
            return self.snapshot(peer, message, reports.clone());
        }
        if peer.push(message) == Err(Dropped::First) {
            peer.lost(&**reports);
        }
    }

    fn members_changed(&self, members: &Membership, own: RaftId) {
        self.inner.members.store(Arc::new(members.clone()));
        let mut gone = Vec::new();
        self.inner.peers.retain(|id, peer| {
            let stays = members.get(*id).is_some() && *id != own;
            if !stays {
                gone.push(peer.clone());
            }
            stays
        });
        for peer in gone {
            self.inner.refusals.clear(peer.id);
            peer.close();
        }
        let Some(reports) = self.inner.reports.get() else { return };
        for member in members.members().filter(|member| member.raft_id != own) {
            self.peer_at(member.raft_id, &member.addr, reports).set_addr(&member.addr);
        }
    }

    fn probe(&self, addr: &str) -> BoxFuture<'static, Result<(), ProbeError>> {
        probe(self.inner.pool.clone(), addr.to_owned()).boxed()
    }

    fn is_gone(&self, leader: &Member) -> BoxFuture<'static, bool> {
        let addr =
            self.peer(leader.raft_id).map_or_else(|| leader.addr.clone(), |peer| peer.addr());
        presence::is_gone(addr).boxed()
    }
}
