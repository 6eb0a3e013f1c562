//! Counters of a listener.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Counters of a listener since it was bound.
#[derive(Debug, Default)]
pub struct ListenerStats {
    pub(super) open: AtomicU64,
    pub(super) accepted: AtomicU64,
    pub(super) accept_errors: AtomicU64,
    pub(super) handshakes_failed: AtomicU64,
    pub(super) handshakes_timed_out: AtomicU64,
    pub(super) turned_away: AtomicU64,
}

/// A snapshot of [`ListenerStats`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListenerCounts {
    /// Open connections, including handshakes in progress.
    pub open: u64,
    /// Accepted connections.
    pub accepted: u64,
    /// Failed accepts, for example because no file descriptor was free.
    pub accept_errors: u64,
    /// Failed handshakes: a foreign or expired certificate, or no TLS at all.
    pub handshakes_failed: u64,
    /// Handshakes that timed out.
    pub handshakes_timed_out: u64,
    /// Connections closed because a limit was reached: connections without a certificate, or file
    /// descriptors.
    pub turned_away: u64,
}

impl ListenerStats {
    /// The current values.
    pub fn counts(&self) -> ListenerCounts {
        ListenerCounts {
            open: self.open.load(Relaxed),
            accepted: self.accepted.load(Relaxed),
            accept_errors: self.accept_errors.load(Relaxed),
            handshakes_failed: self.handshakes_failed.load(Relaxed),
            handshakes_timed_out: self.handshakes_timed_out.load(Relaxed),
            turned_away: self.turned_away.load(Relaxed),
        }
    }
}

/// Counts an open connection until it is dropped.
pub(super) struct OpenGuard(pub(super) std::sync::Arc<ListenerStats>);

impl OpenGuard {
    pub(super) fn new(stats: std::sync::Arc<ListenerStats>) -> Self {
        stats.open.fetch_add(1, Relaxed);
        Self(stats)
    }
}

impl Drop for OpenGuard {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Relaxed);
    }
}
