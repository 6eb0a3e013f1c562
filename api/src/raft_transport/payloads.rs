//! Converts messages for stock managers.
//!
//! Our managers may write log entries in their own format, and their snapshots contain the
//! membership at the snapshot's index. A stock manager silently ignores such entries. And after
//! such a snapshot it does not know members that were added later, possibly including its leader.
//! So both are converted when they are sent to a stock manager. The log keeps the original, since
//! raft compares entries only by index and term.

use std::{error::Error, sync::Arc};

use bytes::Bytes;
use skep_proto::raftpb::{self, EntryType, MessageType};
use skep_raft::Membership;
use tonic::Status;

/// Maximum entry bytes per message to a stock manager, unless a single entry has more. It accepts 4
/// MiB, and entries grow when they are unpacked.
const APPEND_BYTES_MAX: usize = 1024 * 1024;

/// Converts payloads for stock managers. Implemented by the owner of the raft node, who knows the
/// payloads' format.
pub trait StockPayloads: Send + Sync + 'static {
    /// Converts the data of a log entry to SwarmKit's format.
    ///
    /// # Errors
    /// The entry is damaged.
    fn entry(&self, data: Bytes) -> Result<Bytes, Box<dyn Error + Send + Sync>>;

    /// Returns the data of a snapshot with its membership replaced by this one.
    ///
    /// # Errors
    /// The snapshot is damaged.
    fn snapshot(
        &self,
        data: Bytes,
        membership: &Membership,
    ) -> Result<Bytes, Box<dyn Error + Send + Sync>>;
}

/// Payloads that need no conversion.
pub(super) struct Plain;

impl StockPayloads for Plain {
    fn entry(&self, data: Bytes) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
        Ok(data)
    }

    fn snapshot(&self, data: Bytes, _: &Membership) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
        Ok(data)
    }
}

/// Converts a message for a stock manager. Returns several if its entries are too large for one.
pub(super) fn rewrite(
    mut message: raftpb::Message,
    payloads: &dyn StockPayloads,
) -> Result<Vec<raftpb::Message>, Status> {
    if message.r#type() != MessageType::MsgApp || message.entries.is_empty() {
        return Ok(vec![message]);
    }

    let entries = std::mem::take(&mut message.entries);
    let (mut messages, mut bytes) = (Vec::with_capacity(1), 0);
    for mut entry in entries {
        if entry.r#type() == EntryType::EntryNormal
            && let Some(data) = entry.data.take()
        {
            let plain = payloads.entry(data).map_err(|error| damaged("entry", &*error))?;
            entry.data = Some(plain);
        }

        let weight = entry.data().len();
        if !message.entries.is_empty() && bytes + weight > APPEND_BYTES_MAX {
            // The next message continues after the last entry of this one.
            let last = message.entries.last().map(|last| (last.index(), last.term()));
            messages.push(message.clone());
            message.entries.clear();
            if let Some((index, term)) = last {
                (message.index, message.log_term) = (Some(index), Some(term));
            }
            bytes = 0;
        }
        bytes += weight;
        message.entries.push(entry);
    }
    messages.push(message);
    Ok(messages)
}

/// Converts a `MsgSnap` so that its payload has the current members. Copies the payload on a
/// blocking thread.
pub(super) async fn rewrite_snapshot(
    mut message: raftpb::Message,
    payloads: Arc<dyn StockPayloads>,
    membership: Arc<Membership>,
) -> Result<raftpb::Message, Status> {
    let Some(data) = message.snapshot.as_mut().and_then(|snapshot| snapshot.data.take()) else {
        return Ok(message);
    };
    let rewriting = move || payloads.snapshot(data, &membership);
    let data = match skep_host::spawn_blocking(rewriting).await {
        Ok(rewritten) => rewritten.map_err(|error| damaged("snapshot", &*error))?,
        Err(error) => return Err(Status::internal(error.to_string())),
    };
    message.snapshot.get_or_insert_default().data = Some(data);
    Ok(message)
}

fn damaged(what: &str, error: &(dyn Error + 'static)) -> Status {
    Status::data_loss(format!("the {what} cannot be written for a stock manager: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A test format in which an entry's data is its unpacked length.
    struct Packed;

    impl StockPayloads for Packed {
        fn entry(&self, data: Bytes) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
            let length: usize = std::str::from_utf8(&data)?.parse()?;
            Ok(vec![7; length].into())
        }

        fn snapshot(
            &self,
            data: Bytes,
            _: &Membership,
        ) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
            Ok(data)
        }
    }

    fn append(index: u64, lengths: &[usize]) -> raftpb::Message {
        let entry = |(at, length): (u64, &usize)| raftpb::Entry {
            index: Some(at),
            term: Some(at / 2 + 1),
            data: Some(length.to_string().into()),
            ..Default::default()
        };
        raftpb::Message {
            r#type: Some(MessageType::MsgApp as i32),
            index: Some(index),
            log_term: Some(index / 2 + 1),
            commit: Some(99),
            entries: (index + 1..).zip(lengths).map(entry).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn large_unpacked_entries_are_split_into_consecutive_messages() {
        const HALF: usize = APPEND_BYTES_MAX / 2;
        let sent = rewrite(append(4, &[10, HALF, HALF, 2 * APPEND_BYTES_MAX, 3]), &Packed).unwrap();
        let seen: Vec<_> = sent
            .iter()
            .map(|message| {
                let entries = message.entries.iter().map(|e| (e.index(), e.data().len()));
                (message.index(), message.log_term(), entries.collect::<Vec<_>>())
            })
            .collect();
        assert_eq!(
            seen,
            [
                (4, 3, vec![(5, 10), (6, HALF)]),
                (6, 4, vec![(7, HALF)]),
                (7, 4, vec![(8, 2 * APPEND_BYTES_MAX)]),
                (8, 5, vec![(9, 3)]),
            ]
        );
        assert!(sent.iter().all(|message| message.commit() == 99));
    }

    #[test]
    fn conf_changes_and_messages_without_entries_stay_as_they_are() {
        let heartbeat = append(4, &[]);
        assert_eq!(rewrite(heartbeat.clone(), &Packed).unwrap(), [heartbeat]);
        let mut change = append(4, &[1]);
        change.entries[0].r#type = Some(EntryType::EntryConfChange as i32);
        assert_eq!(rewrite(change.clone(), &Packed).unwrap(), [change]);
        let mut broken = append(4, &[1]);
        broken.entries[0].data = Some("x".into());
        assert_eq!(rewrite(broken, &Packed).unwrap_err().code(), tonic::Code::DataLoss);
    }
}
