//! A peer: its outbox, and the task that sends its messages with the protocol that it supports.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use skep_ca::backoff::{Backoff, Policy};
use skep_proto::{
    raftpb::{self, MessageType},
    skep::raft_stream_client::RaftStreamClient,
    swarmkit::{ResolveAddressRequest, raft_client::RaftClient},
};
use skep_raft::RaftId;
use tokio::{sync::Notify, time::Instant};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status, transport::Channel};

use super::{
    frames::{Frames, Link},
    outbox::{Dropped, Outbox},
    payloads::StockPayloads,
    refusal::Refusals,
    reports::Reports,
    swarmkit::{self, Call},
};
use crate::{pool::ChannelPool, removed, versions};

/// Timeout of a message or its acknowledgement. SwarmKit uses two seconds; slightly more avoids
/// needless reconnects on busy machines.
pub const SEND_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for asking another member for the peer's address. The wait ends early if the peer is
/// heard from.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval of checks for a stalled stream, while an acknowledgement is missing. They do not delay
/// messages.
const STALL_CHECK: Duration = Duration::from_secs(1);
/// Time for sending the last messages to a removed member; the same as SwarmKit's.
const DRAIN: Duration = Duration::from_secs(16);
/// The maximum delay between attempts to reach a peer; the same as SwarmKit's.
pub const BACKOFF_MAX: Duration = Duration::from_secs(8);
/// The first delay is about the time that a manager needs to restart.
const BACKOFF: Policy = Policy::doubling(Duration::from_millis(50), BACKOFF_MAX);

/// Returns the address of a reachable member that can be asked for others' addresses.
pub(super) type Resolvers = Arc<dyn Fn() -> Option<String> + Send + Sync>;

/// Asks a manager for the address of a member.
pub async fn resolve(pool: &ChannelPool, resolver: &str, to: RaftId) -> Result<String, Status> {
    let channel = pool.get(resolver).map_err(|error| Status::unavailable(error.to_string()))?;
    let request = ResolveAddressRequest { raft_id: to.0 };
    let answer = RaftClient::new(channel).resolve_address(request).await?;
    Ok(answer.into_inner().addr)
}

/// Why sending ended.
enum SendEnd {
    /// The outbox is closed and empty.
    Drained,
    /// The peer does not implement Skep's raft stream, so it is a stock manager.
    OtherKind,
    /// The peer has another address now.
    Moved,
    /// The connection or a call failed.
    Failed(Status),
}

/// The address of a peer.
struct PeerAddr {
    /// The address in this manager's membership.
    known: String,
    /// The address reported by the peer itself or by another member, if the known one does not
    /// work. A lagging manager does not know that a peer has moved, and would never learn it,
    /// because the peer's answers are lost. Used for one attempt only, since the reporting member
    /// may lag even more.
    reported: Option<String>,
}

pub(super) struct Peer {
    pub id: RaftId,
    pub outbox: Arc<Outbox>,
    addr: Mutex<PeerAddr>,
    moved: Notify,
    /// Ends a backoff delay: the peer was heard from, or a vote is urgent.
    retry: Notify,
    pausing: AtomicBool,
    reachable_since: Mutex<Option<Instant>>,
    refusals: Refusals,
    /// A snapshot is being sent; at most one at a time.
    pub snapshot_under_way: AtomicBool,
    stop: CancellationToken,
}

impl Peer {
    pub fn new(id: RaftId, addr: &str, refusals: Refusals) -> Arc<Self> {
        Arc::new(Self {
            id,
            outbox: Arc::default(),
            addr: Mutex::new(PeerAddr { known: addr.to_owned(), reported: None }),
            moved: Notify::new(),
            retry: Notify::new(),
            pausing: AtomicBool::new(false),
            reachable_since: Mutex::new(None),
            refusals,
            snapshot_under_way: AtomicBool::new(false),
            stop: CancellationToken::new(),
        })
    }

    pub fn addr(&self) -> String {
        let addr = self.addr.lock();
        addr.reported.as_ref().unwrap_or(&addr.known).clone()
    }

    /// Sets the address from the membership.
    pub fn set_addr(&self, addr: &str) {
        let mut current = self.addr.lock();
        if current.known != addr {
            let moved = current.reported.as_deref() != Some(addr);
            *current = PeerAddr { known: addr.to_owned(), reported: None };
            if moved {
                self.moved.notify_one();
                self.retry.notify_one();
            }
        }
    }

    /// Sets the address from the raft node. If it differs from the membership's it is newer,
    /// because the peer itself has reported it.
    pub fn set_reported_addr(&self, addr: &str) {
        let mut current = self.addr.lock();
        let news = !addr.is_empty() && current.known != addr;
        if news && current.reported.as_deref() != Some(addr) {
            current.reported = Some(addr.to_owned());
            self.moved.notify_one();
            self.retry.notify_one();
        }
    }

    /// Queues a message. The error tells whether it is the first one lost.
    pub fn push(&self, message: raftpb::Message) -> Result<(), Dropped> {
        let kind = message.r#type();
        // Votes do not wait for the end of a backoff delay, because elections are short and rare.
        if matches!(kind, MessageType::MsgVote | MessageType::MsgPreVote) {
            self.retry_now();
        }
        self.outbox.push(message)
    }

    /// Ends a backoff delay.
    pub fn retry_now(&self) {
        if self.pausing.load(Relaxed) {
            self.outbox.resume();
            self.retry.notify_one();
        }
    }

    /// Returns since when messages have been delivered without interruption.
    pub fn reachable_since(&self) -> Option<Instant> {
        *self.reachable_since.lock()
    }

    /// Makes the sender end after it has sent the remaining messages.
    pub fn close(&self) {
        self.outbox.close();
        self.retry.notify_one();
    }

    /// Makes the sender end at once.
    pub fn abort(&self) {
        self.stop.cancel();
    }

    pub fn arrived(&self, reports: &dyn Reports) {
        let mut since = self.reachable_since.lock();
        if since.is_none() {
            *since = Some(Instant::now());
            self.refusals.clear(self.id);
        }
        drop(since);
        reports.reachable(self.id);
    }

    pub fn lost(&self, reports: &dyn Reports) {
        *self.reachable_since.lock() = None;
        reports.unreachable(self.id);
    }

    /// Runs the sender until the outbox is closed and empty, or the peer is aborted.
    ///
    /// `resolvers` returns the address of a member that can be asked for this peer's address.
    pub async fn run(
        self: Arc<Self>,
        pool: ChannelPool,
        payloads: Arc<dyn StockPayloads>,
        reports: Arc<dyn Reports>,
        resolvers: Resolvers,
    ) {
        let stop = self.stop.clone();
        tokio::select! {
            () = self.send_all(pool, &*payloads, reports, resolvers) => {}
            () = stop.cancelled() => {}
        }
    }

    async fn send_all(
        &self,
        pool: ChannelPool,
        payloads: &dyn StockPayloads,
        reports: Arc<dyn Reports>,
        resolvers: Resolvers,
    ) {
        let mut backoff = Backoff::new(BACKOFF);
        let mut stock = false;
        while poll_fn(|cx| self.outbox.poll_filled(cx)).await {
            let addr = self.addr();
            // Messages must not wait behind other calls.
            let outcome = match pool.apart(&addr) {
                Err(error) => SendEnd::Failed(Status::unavailable(error.to_string())),
                Ok(channel) if stock => {
                    self.send_calls(channel, payloads, &*reports, &mut backoff).await
                }
                Ok(channel) => self.send_frames(channel, &*reports, &mut backoff).await,
            };

            let status = match outcome {
                SendEnd::Drained => return,
                SendEnd::Moved => {
                    pool.forget(&addr);
                    stock = false;
                    continue;
                }
                SendEnd::OtherKind => {
                    stock = true;
                    continue;
                }
                SendEnd::Failed(status) => status,
            };

            if removed::is_signal(&status) {
                tracing::warn!(peer = %self.id, addr, "the peer says that this manager was removed from the group");
                reports.removed();
            }
            self.refusals.note(self.id, &addr, &status);
            // The peer may restart as stock or as Skep, so detect its kind again. The pooled
            // connection may have stalled too.
            stock = false;
            pool.forget(&addr);

            let was_reachable = self.reachable_since().is_some();
            self.lost(&*reports);
            self.outbox.pause();
            if was_reachable {
                reports.disconnected(self.id);
            } else {
                // A peer that has just stopped responding has not moved yet.
                self.resolve_addr(&pool, &resolvers).await;
            }
            self.pause(backoff.failed(), &addr, &status).await;
        }
    }

    /// Asks another member for this peer's address. If the last answer did not help, discards it
    /// instead.
    async fn resolve_addr(&self, pool: &ChannelPool, resolvers: &Resolvers) {
        if self.addr.lock().reported.take().is_some() {
            return;
        }
        let Some(resolver) = resolvers() else { return };
        self.pausing.store(true, Relaxed);
        let asked = tokio::select! {
            asked = tokio::time::timeout(ASK_TIMEOUT, resolve(pool, &resolver, self.id)) => asked,
            () = self.retry.notified() => {
                // Ends the following delay as well.
                self.retry.notify_one();
                return;
            }
        };
        let Ok(Ok(reported)) = asked else { return };
        let mut addr = self.addr.lock();
        if !reported.is_empty() && reported != addr.known {
            tracing::info!(peer = %self.id, known = addr.known, reported, "another manager reported a newer address of the peer");
            addr.reported = Some(reported);
        }
    }

    async fn pause(&self, pause: Duration, addr: &str, status: &Status) {
        tracing::debug!(peer = %self.id, addr, ?pause, "cannot send messages to the peer: {status}");
        self.outbox.pause();
        self.pausing.store(true, Relaxed);
        let _ = tokio::time::timeout(pause, self.retry.notified()).await;
        self.pausing.store(false, Relaxed);
        self.outbox.resume();
    }

    /// Sends over one long stream.
    async fn send_frames(
        &self,
        channel: Channel,
        reports: &dyn Reports,
        backoff: &mut Backoff,
    ) -> SendEnd {
        let link = Link::new();
        let frames = Frames::new(self.outbox.clone(), link.clone());
        let mut client = RaftStreamClient::new(channel);
        let opening = tokio::time::timeout(SEND_TIMEOUT, client.exchange(frames)).await;
        let (metadata, mut acks, _) = match opening {
            Ok(Ok(acks)) => acks.into_parts(),
            Ok(Err(status)) if status.code() == Code::Unimplemented => return SendEnd::OtherKind,
            Ok(Err(status)) => return SendEnd::Failed(status),
            Err(_) => return SendEnd::Failed(Status::unavailable("no answer from the peer")),
        };

        if let Err(status) = versions::check_peer(&self.addr(), &metadata) {
            return SendEnd::Failed(status);
        }
        link.accept();
        backoff.reset();
        self.arrived(reports);

        let mut check = tokio::time::interval(STALL_CHECK);
        check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let (mut drained_by, mut is_dormant) = (None, false);
        loop {
            tokio::select! {
                ack = acks.message() => match ack {
                    Ok(Some(ack)) => {
                        link.acknowledge(ack.ack);
                        self.arrived(reports);
                    }
                    Ok(None) if self.outbox.is_closed() && self.outbox.is_empty() => return SendEnd::Drained,
                    Ok(None) => return SendEnd::Failed(Status::unavailable("the peer ended the stream")),
                    Err(status) if status.code() == Code::Unimplemented => return SendEnd::OtherKind,
                    Err(status) => return SendEnd::Failed(status),
                },
                () = link.on_ask.notified(), if is_dormant => {
                    is_dormant = false;
                    check.reset();
                }
                now = check.tick() => {
                    if link.owed_for(now) > SEND_TIMEOUT {
                        return SendEnd::Failed(Status::unavailable("the peer acknowledges nothing"));
                    }
                    if self.outbox.is_closed() && now > *drained_by.get_or_insert(now + DRAIN) {
                        return SendEnd::Drained;
                    }
                    is_dormant = !link.is_owed() && drained_by.is_none();
                    if is_dormant {
                        check.reset_after(DRAIN);
                    }
                },
                () = self.moved.notified() => return SendEnd::Moved,
            }
        }
    }

    /// Sends one call per message, like SwarmKit's managers.
    async fn send_calls(
        &self,
        channel: Channel,
        payloads: &dyn StockPayloads,
        reports: &dyn Reports,
        backoff: &mut Backoff,
    ) -> SendEnd {
        let mut call = Call::Stream;
        let mut reported: Option<Instant> = None;
        loop {
            let batch = tokio::select! {
                batch = poll_fn(|cx| self.outbox.poll_batch(cx, 1, usize::MAX)) => batch,
                () = self.moved.notified() => return SendEnd::Moved,
            };
            let Some(batch) = batch else { return SendEnd::Drained };

            for message in batch {
                let sending = swarmkit::send(channel.clone(), message, payloads, &mut call);
                match tokio::time::timeout(SEND_TIMEOUT, sending).await {
                    Ok(Ok(())) => {}
                    Ok(Err(status)) => return SendEnd::Failed(status),
                    Err(_) => {
                        return SendEnd::Failed(Status::unavailable("no answer from the peer"));
                    }
                }
            }

            backoff.reset();
            let now = Instant::now();
            if reported.is_none_or(|reported| now - reported >= STALL_CHECK) {
                reported = Some(now);
                self.arrived(reports);
            }
        }
    }
}
