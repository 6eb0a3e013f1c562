//! One peer: its queue, and the task that keeps a stream open while there are messages.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use skep_raft::{NodeHandle, RaftId};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tonic::{Status, transport::Channel};

use crate::{
    outbox::{Frames, Outbox},
    wire::{Hello, MESSAGE_BYTES_MAX, WHO_TIMEOUT, is_removed_signal, peers_client::PeersClient},
};

/// The first delay after a failure. Each further one is twice as long …
const RETRY_DELAY_MIN: Duration = Duration::from_millis(50);
/// … up to this. A peer that comes back connects by itself, which ends the delay.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(2);

/// The address of a peer.
#[derive(Default)]
struct Addr {
    /// The peer's address as the group's membership records it. Empty until this member has applied
    /// the log entry that adds the peer.
    known: String,
    /// The address that the peer gave in its last call, if it differs from `known`. It takes
    /// precedence, because it is newer.
    reported: Option<String>,
}

/// One peer.
pub struct Peer {
    pub id: RaftId,
    pub outbox: Arc<Outbox>,
    addr: Mutex<Addr>,
    /// Ends a delay, or a stream to an old address.
    wake: Notify,
    /// Whether messages are being dropped. Logged once for consecutive losses.
    losing: AtomicBool,
    pub snapshot_under_way: AtomicBool,
    pub stop: CancellationToken,
}

impl Peer {
    pub fn new(id: RaftId) -> Arc<Peer> {
        Arc::new(Peer {
            id,
            outbox: Arc::default(),
            addr: Mutex::default(),
            wake: Notify::new(),
            losing: AtomicBool::new(false),
            snapshot_under_way: AtomicBool::new(false),
            stop: CancellationToken::new(),
        })
    }

    /// The address, if known.
    pub fn addr(&self) -> Option<String> {
        let addr = self.addr.lock();
        addr.reported.clone().or_else(|| Some(addr.known.clone()).filter(|known| !known.is_empty()))
    }

    /// Sets the address from the membership.
    pub fn set_known(&self, known: &str) {
        let mut addr = self.addr.lock();
        if addr.known != known {
            let moved = !addr.known.is_empty();
            *addr = Addr { known: known.to_owned(), reported: None };
            if moved {
                self.wake.notify_one();
            }
        }
    }

    /// Sets the address from a call of the peer, and ends the delay: the peer is alive.
    pub fn called_from(&self, reported: &str) {
        let mut addr = self.addr.lock();
        addr.reported = (addr.known != reported).then(|| reported.to_owned());
        drop(addr);
        if self.losing.load(Relaxed) {
            self.wake.notify_one();
        }
    }

    pub fn arrived(&self, node: &NodeHandle) {
        self.losing.store(false, Relaxed);
        node.report_reachable(self.id);
    }

    /// Reports a lost message.
    pub fn lost(&self, node: &NodeHandle) {
        if !self.losing.swap(true, Relaxed) {
            node.report_unreachable(self.id);
        }
    }

    /// Sends queued messages until the peer is removed.
    pub async fn run(
        self: Arc<Peer>,
        node: NodeHandle,
        dial: impl Fn(&str) -> Result<Channel, Status>,
        hello: Hello,
    ) {
        let mut pause = RETRY_DELAY_MIN;
        loop {
            self.outbox.filled().await;
            let status = match self.addr() {
                None => Status::unavailable("its address is unknown"),
                Some(addr) => match dial(&addr) {
                    Ok(channel) => self.stream(channel, &node, &hello, &mut pause).await,
                    Err(status) => status,
                },
            };
            if is_removed_signal(&status) {
                node.report_removed();
            }
            tracing::debug!(peer = %self.id, ?pause, "cannot send messages to the peer: {status}");
            self.lost(&node);
            self.outbox.pause();
            let _ = tokio::time::timeout(pause, self.wake.notified()).await;
            self.outbox.resume();
            pause = (pause * 2).min(RETRY_DELAY_MAX);
        }
    }

    /// Sends queued messages on one stream until it ends. Returns the reason why it ended.
    async fn stream(
        &self,
        channel: Channel,
        node: &NodeHandle,
        hello: &Hello,
        pause: &mut Duration,
    ) -> Status {
        let accepted = CancellationToken::new();
        let frames = Frames::new(self.outbox.clone(), hello.clone(), accepted.clone());
        let mut client = PeersClient::new(channel).max_encoding_message_size(2 * MESSAGE_BYTES_MAX);
        let mut end = match tokio::time::timeout(WHO_TIMEOUT, client.exchange(frames)).await {
            Ok(Ok(answer)) => answer.into_inner(),
            Ok(Err(status)) => return status,
            Err(_) => return Status::unavailable("no answer"),
        };
        accepted.cancel();
        self.arrived(node);
        *pause = RETRY_DELAY_MIN;
        tokio::select! {
            end = end.message() => match end {
                Ok(_) => Status::unavailable("the peer closed the stream"),
                Err(status) => status,
            },
            // The address has changed meanwhile.
            () = self.wake.notified() => Status::unavailable("the address of the peer has changed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peers_own_address_is_used_until_the_membership_changes() {
        let peer = Peer::new(RaftId(7));
        assert_eq!(peer.addr(), None);
        peer.called_from("127.0.0.1:1");
        assert_eq!(peer.addr().as_deref(), Some("127.0.0.1:1"));
        peer.set_known("127.0.0.1:2");
        assert_eq!(peer.addr().as_deref(), Some("127.0.0.1:2"));
        peer.called_from("127.0.0.1:3");
        peer.set_known("127.0.0.1:2");
        assert_eq!(peer.addr().as_deref(), Some("127.0.0.1:3"));
    }
}
