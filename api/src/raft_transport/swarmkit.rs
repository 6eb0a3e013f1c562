//! Sends raft messages to SwarmKit managers: one call per message, snapshots in parts, entries in
//! SwarmKit's format.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::Stream;
use parking_lot::Mutex;
use skep_proto::{
    raftpb,
    swarmkit::{ProcessRaftMessageRequest, StreamRaftMessageRequest, raft_client::RaftClient},
};
use tokio::time::Instant;
use tonic::{Code, Status, transport::Channel};

use super::payloads::{StockPayloads, rewrite};
use crate::snapshot_parts::split;

/// Maximum time without progress while sending a snapshot, and for the receiver to process it.
pub const SNAPSHOT_STALL: Duration = Duration::from_secs(15);

/// The method that the peer supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    /// `StreamRaftMessage`.
    Stream,
    /// `ProcessRaftMessage`, in old versions.
    Unary,
}

/// Sends a message, and detects which method the peer supports.
pub(super) async fn send(
    channel: Channel,
    message: raftpb::Message,
    payloads: &dyn StockPayloads,
    call: &mut Call,
) -> Result<(), Status> {
    for message in rewrite(message, payloads)? {
        send_one(channel.clone(), message, call).await?;
    }
    Ok(())
}

async fn send_one(
    channel: Channel,
    message: raftpb::Message,
    call: &mut Call,
) -> Result<(), Status> {
    let mut client = RaftClient::new(channel);
    if *call == Call::Stream {
        let parts = futures::stream::iter(split(message.clone()));
        match client.stream_raft_message(parts).await {
            Err(status) if status.code() == Code::Unimplemented => *call = Call::Unary,
            outcome => return outcome.map(drop),
        }
    }
    let request = ProcessRaftMessageRequest { message: Some(message) };
    client.process_raft_message(request).await.map(drop)
}

/// Sends a snapshot as long as it makes progress.
pub(super) async fn send_snapshot(
    channel: Channel,
    message: raftpb::Message,
) -> Result<(), Status> {
    let progress = Arc::new(Mutex::new(Instant::now()));
    let parts = Parts { parts: split(message).into_iter(), progress: progress.clone() };
    let mut client = RaftClient::new(channel);
    let sending = client.stream_raft_message(parts);
    tokio::pin!(sending);
    loop {
        let until = *progress.lock() + SNAPSHOT_STALL;
        tokio::select! {
            outcome = sending.as_mut() => return outcome.map(drop),
            () = tokio::time::sleep_until(until) => {
                if *progress.lock() + SNAPSHOT_STALL <= Instant::now() {
                    return Err(Status::unavailable(format!(
                        "the snapshot made no progress for {SNAPSHOT_STALL:?}"
                    )));
                }
            }
        }
    }
}

/// The parts of a snapshot as a stream, which records when the last one was taken.
struct Parts {
    parts: std::vec::IntoIter<StreamRaftMessageRequest>,
    progress: Arc<Mutex<Instant>>,
}

impl Stream for Parts {
    type Item = StreamRaftMessageRequest;

    fn poll_next(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<StreamRaftMessageRequest>> {
        *self.progress.lock() = Instant::now();
        Poll::Ready(self.parts.next())
    }
}
