//! Validates raft messages from peers before they reach the core.
//!
//! The raft library trusts its peers and panics on messages that no correct peer sends. Such
//! messages are rejected in two places: checks that need only the message are here, and run outside
//! the node's task; checks that need this node's log are in the core's guard.

use raft::eraftpb;
use skep_proto::raftpb::{self, EntryType, MessageType};

use crate::{RaftId, conf_change::ConfChange, wire};

/// Limit for terms and indexes. No correct node comes near it, and no `+ 1` in the library can
/// overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// Maximum entries per message. Senders fill messages up to 64 KiB or one entry, and an entry takes
/// several bytes.
const ENTRIES_MAX: usize = 65_536;

/// Maximum entry bytes per message. Senders batch up to 64 KiB or send one entry of up to 1.5 MiB;
/// the rest is slack for peers with other settings.
const ENTRY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Maximum size of a message context: a read id or a campaign type.
const CONTEXT_BYTES_MAX: usize = 1024;

/// Maximum members in a snapshot's configuration; far above any sensible group.
const MEMBERS_MAX: usize = 256;

/// A validated message in the library's format.
#[derive(Clone, Debug)]
pub struct PeerMessage(eraftpb::Message);

impl PeerMessage {
    /// Returns the message to pass to the library.
    pub(crate) fn into_inner(self) -> eraftpb::Message {
        self.0
    }
}

/// The decision about a valid message.
#[derive(Debug)]
pub enum MessageVerdict {
    /// Pass it to the core.
    Take(PeerMessage),
    /// Ignore it: it is meant for another member, or is a forwarded proposal.
    Drop,
}

/// Validates a message. `Err` says what is wrong with it.
pub fn check(message: raftpb::Message, own: RaftId) -> Result<MessageVerdict, &'static str> {
    if message.to() != own.0 {
        return Ok(MessageVerdict::Drop);
    }
    let Ok(kind) = MessageType::try_from(message.r#type.unwrap_or_default()) else {
        return Err("its type is unknown");
    };
    if kind == MessageType::MsgProp {
        return Ok(MessageVerdict::Drop);
    }
    check_numbers(&message, own, kind)?;
    match kind {
        MessageType::MsgApp => check_append(&message)?,
        MessageType::MsgSnap => check_snapshot(&message)?,
        MessageType::MsgReadIndex | MessageType::MsgReadIndexResp => check_read(&message)?,
        _ if !message.entries.is_empty() => return Err("a message of its type has no entries"),
        _ => {}
    }
    let mut message = wire::message_from_wire(message).ok_or("its type is not for peers")?;
    if kind == MessageType::MsgReadIndex {
        // A read request says nothing about terms, so raft must not compare its term.
        message.term = 0;
    }
    Ok(MessageVerdict::Take(PeerMessage(message)))
}

fn check_numbers(
    message: &raftpb::Message,
    own: RaftId,
    kind: MessageType,
) -> Result<(), &'static str> {
    if message.from() == 0 || message.from() == own.0 {
        return Err("its sender is no peer");
    }
    if message.term() == 0 && kind != MessageType::MsgReadIndex {
        return Err("it has no term");
    }
    let numbers = [
        message.term(),
        message.log_term(),
        message.index(),
        message.commit(),
        message.reject_hint(),
    ];
    if numbers.into_iter().any(|number| number > NUMBER_MAX) {
        return Err("a term or an index is out of range");
    }
    if message.context().len() > CONTEXT_BYTES_MAX {
        return Err("its context is too long");
    }
    if !message.responses.is_empty() {
        return Err("it carries messages that never leave a member");
    }
    Ok(())
}

fn check_append(message: &raftpb::Message) -> Result<(), &'static str> {
    if (message.index() == 0) != (message.log_term() == 0) {
        return Err(
            "the entry before its first has an index without a term or a term without an index",
        );
    }
    if message.log_term() > message.term() {
        return Err("the entry before its first is of a later term than the message");
    }
    if message.entries.len() > ENTRIES_MAX {
        return Err("it has too many entries");
    }

    // Indexes must be consecutive, and terms must never decrease or exceed the message's term.
    let (mut index, mut term, mut bytes) = (message.index(), message.log_term(), 0usize);
    for entry in &message.entries {
        index += 1;
        if entry.index() != index {
            return Err("its entries are not consecutive");
        }
        if entry.term() < term.max(1) || entry.term() > message.term() {
            return Err("the terms of its entries are not in order");
        }
        term = entry.term();
        bytes += entry.data().len();
        match EntryType::try_from(entry.r#type.unwrap_or_default()) {
            Ok(EntryType::EntryConfChange) => {
                let data = entry.data.clone().unwrap_or_default();
                ConfChange::decode(&data)
                    .ok_or("an entry is not the conf change it claims to be")?;
            }
            Ok(_) => {}
            Err(_) => return Err("the type of an entry is unknown"),
        }
    }

    if bytes > ENTRY_BYTES_MAX {
        return Err("its entries are too large");
    }
    Ok(())
}

fn check_snapshot(message: &raftpb::Message) -> Result<(), &'static str> {
    if !message.entries.is_empty() {
        return Err("a snapshot comes without entries");
    }
    let Some(metadata) = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref())
    else {
        return Err("it has no snapshot");
    };

    if metadata.index() == 0 || metadata.index() > NUMBER_MAX {
        return Err("the snapshot's index is out of range");
    }
    if metadata.term() == 0 || metadata.term() > message.term() {
        return Err("the snapshot's term is out of range");
    }

    let Some(conf) = &metadata.conf_state else {
        return Err("the snapshot has no configuration");
    };
    if !conf.voters_outgoing.is_empty() || !conf.learners_next.is_empty() || conf.auto_leave() {
        return Err("the snapshot's configuration is a joint one");
    }
    if conf.voters.is_empty() {
        return Err("the snapshot has no voters");
    }

    let mut members = [&conf.voters[..], &conf.learners].concat();
    if members.len() > MEMBERS_MAX {
        return Err("the snapshot has too many members");
    }
    members.sort_unstable();
    let repeated = members.windows(2).any(|pair| pair[0] == pair[1]);
    if repeated || members[0] == 0 {
        return Err("the snapshot's members are not distinct");
    }
    Ok(())
}

fn check_read(message: &raftpb::Message) -> Result<(), &'static str> {
    match message.entries.as_slice() {
        [entry] if entry.data().len() <= CONTEXT_BYTES_MAX && !entry.data().is_empty() => Ok(()),
        _ => Err("a read has exactly one entry, its name"),
    }
}
