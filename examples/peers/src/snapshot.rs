//! Snapshots on the network: the message, then its data in chunks, on a separate connection so that
//! heartbeats are not delayed.

use bytes::{Bytes, BytesMut};
use skep_proto::raftpb::{self, MessageType};
use tonic::{Status, Streaming, transport::Channel};

use crate::wire::{
    CHUNK_BYTES, Hello, SNAPSHOT_BYTES_MAX, SNAPSHOT_STALL, SnapshotPart, peers_client::PeersClient,
};

/// Splits a snapshot into a message and chunks, without copying the data.
fn split(hello: Hello, mut message: raftpb::Message) -> impl Iterator<Item = SnapshotPart> {
    let data = message.snapshot.as_mut().and_then(|snapshot| snapshot.data.take());
    let data = data.unwrap_or_default();
    let first = SnapshotPart {
        hello: Some(hello),
        message: Some(message),
        data_bytes: data.len() as u64,
        chunk: Bytes::new(),
    };
    let chunks = (0..data.len()).step_by(CHUNK_BYTES).map(move |start| SnapshotPart {
        chunk: data.slice(start..data.len().min(start + CHUNK_BYTES)),
        ..SnapshotPart::default()
    });
    std::iter::once(first).chain(chunks)
}

/// Sends a `MsgSnap`. The receiver gives up if the stream stalls.
pub async fn send(channel: Channel, hello: Hello, message: raftpb::Message) -> Result<(), Status> {
    let parts = futures::stream::iter(split(hello, message));
    PeersClient::new(channel).snapshot(parts).await.map(drop)
}

/// Receives the rest of a snapshot after its first part.
pub async fn receive(
    first: SnapshotPart,
    parts: &mut Streaming<SnapshotPart>,
) -> Result<raftpb::Message, Status> {
    let mut message =
        first.message.ok_or_else(|| Status::invalid_argument("the snapshot has no message"))?;
    if message.r#type() != MessageType::MsgSnap {
        return Err(Status::invalid_argument("the message is not a snapshot"));
    }
    let bytes = usize::try_from(first.data_bytes).unwrap_or(usize::MAX);
    if bytes > SNAPSHOT_BYTES_MAX {
        return Err(Status::resource_exhausted(format!(
            "the snapshot has {bytes} bytes; at most {SNAPSHOT_BYTES_MAX} are allowed"
        )));
    }
    // Grows with the received data, so that a sender cannot make this member allocate a gibibyte.
    let mut data = BytesMut::new();
    while data.len() < bytes {
        let part = tokio::time::timeout(SNAPSHOT_STALL, parts.message())
            .await
            .map_err(|_| Status::deadline_exceeded("timed out while receiving the snapshot"))??
            .ok_or_else(|| Status::invalid_argument("the snapshot ends early"))?;
        if part.chunk.is_empty() || part.chunk.len() > bytes - data.len() {
            return Err(Status::invalid_argument("the snapshot has the wrong size"));
        }
        data.extend_from_slice(&part.chunk);
    }
    message.snapshot.get_or_insert_default().data = Some(data.freeze());
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_sent_as_a_message_and_chunks() {
        for bytes in [0, 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES] {
            let data: Bytes = (0..bytes).map(|n| (n * 31 % 251) as u8).collect();
            let snapshot = raftpb::Snapshot { data: Some(data.clone()), ..Default::default() };
            let message = raftpb::Message { snapshot: Some(snapshot), ..Default::default() };
            let parts: Vec<_> = split(Hello::default(), message).collect();
            assert_eq!(parts[0].data_bytes, bytes as u64);
            assert!(parts[0].message.is_some() && parts[0].chunk.is_empty());
            let whole: Vec<u8> = parts[1..].iter().flat_map(|part| part.chunk.clone()).collect();
            assert_eq!(whole, data);
            assert_eq!(parts.len(), 1 + bytes.div_ceil(CHUNK_BYTES));
        }
    }
}
