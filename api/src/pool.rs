//! Connections to other managers: one per address, created on first use and shared.

use std::{sync::Arc, time::Duration};

use dashmap::DashMap;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::transport::Channel;

/// Maximum number of pooled addresses. A group has few managers, so any further addresses come from
/// join requests. The least recently used is dropped first.
pub const ADDRESSES_MAX: usize = 256;

/// Idle time after which a connection is closed. Its manager has probably left.
pub const IDLE_MAX: Duration = Duration::from_secs(600);

/// Why there is no connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// The address is not of the form `host:port`.
    #[error("{addr:?} is not an address of the form host:port")]
    InvalidAddress {
        /// The address.
        addr: String,
    },
}

/// Creates channels that connect on first use and reconnect after a failure, always with the
/// current certificate and roots.
pub trait Dial: Send + Sync + 'static {
    /// Returns a channel to the manager at `addr`, `host:port`. Does no I/O and does not block.
    fn dial(&self, addr: &str) -> Result<Channel, DialError>;
}

struct Entry {
    channel: Channel,
    used: Mutex<Instant>,
}

/// The connection pool. Clones share it.
#[derive(Clone)]
pub struct ChannelPool {
    dial: Arc<dyn Dial>,
    channels: Arc<DashMap<String, Entry>>,
}

impl ChannelPool {
    /// An empty pool. Must be used within a tokio runtime.
    pub fn new(dial: Arc<dyn Dial>) -> Self {
        Self { dial, channels: Arc::default() }
    }

    /// Returns the shared channel for an address. Does not connect yet.
    pub fn get(&self, addr: &str) -> Result<Channel, DialError> {
        let now = Instant::now();
        if let Some(entry) = self.channels.get(addr) {
            *entry.used.lock() = now;
            return Ok(entry.channel.clone());
        }
        let channel = self.dial.dial(addr)?;
        self.make_room(now);
        let entry = Entry { channel: channel.clone(), used: Mutex::new(now) };
        self.channels.insert(addr.to_owned(), entry);
        Ok(channel)
    }

    /// Returns a new channel outside the pool, for traffic that must neither block the calls on the
    /// shared one nor wait behind them.
    pub fn apart(&self, addr: &str) -> Result<Channel, DialError> {
        self.dial.dial(addr)
    }

    /// Drops the connection to an address, because its manager has left or the connection failed.
    /// Open calls continue.
    pub fn forget(&self, addr: &str) {
        self.channels.remove(addr);
    }

    /// Number of addresses.
    pub fn len(&self) -> usize {
        self.channels.len()
    }

    /// Whether the pool is empty.
    pub fn is_empty(&self) -> bool {
        self.channels.is_empty()
    }

    fn make_room(&self, now: Instant) {
        self.channels.retain(|_, entry| now.duration_since(*entry.used.lock()) < IDLE_MAX);
        if self.channels.len() < ADDRESSES_MAX {
            return;
        }
        let oldest = self
            .channels
            .iter()
            .min_by_key(|entry| *entry.used.lock())
            .map(|entry| entry.key().clone());
        if let Some(oldest) = oldest {
            self.channels.remove(&oldest);
        }
    }
}
