//! The generated messages and services, and the limits for received data.

use std::time::Duration;

/// The generated code.
#[allow(missing_docs, clippy::all, reason = "generated code")]
mod generated {
    tonic::include_proto!("skep.raft.peers.v1");
}

pub use generated::*;

/// Maximum size of a message: a frame has up to 1 MiB of entries, or a single entry of up to 1.5
/// MiB.
pub const MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Snapshot data per chunk.
pub const CHUNK_BYTES: usize = 1024 * 1024;
/// Maximum size of a snapshot, which is held in memory.
pub const SNAPSHOT_BYTES_MAX: usize = 1024 * 1024 * 1024;
/// Maximum concurrent incoming snapshots: a follower gets them from one leader.
pub const SNAPSHOTS_MAX: usize = 2;
/// Timeout for the next part of a snapshot.
pub const SNAPSHOT_STALL: Duration = Duration::from_secs(15);
/// Maximum length of a name or an address.
pub const NAME_BYTES_MAX: usize = 255;
/// Timeout of a call that waits for the group, enough for a leader change.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for asking a node for its identity.
pub const WHO_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a connection, including the handshake.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A dead peer is detected after this and [`PING_TIMEOUT`] …
pub const PING_INTERVAL: Duration = Duration::from_secs(1);
/// … which a healthy peer meets even on a busy machine.
pub const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// Tells a sender that it was removed from the group. This code with exactly this text must be used
/// for nothing else, because the receiver stops permanently.
pub fn removed_signal() -> tonic::Status {
    tonic::Status::not_found(skep_raft::StepError::Removed.to_string())
}

/// Whether a status is [`removed_signal`].
pub fn is_removed_signal(status: &tonic::Status) -> bool {
    status.code() == tonic::Code::NotFound
        && status.message() == skep_raft::StepError::Removed.to_string()
}
