//! The replicated state and how entries change it: the end of the chain, its configuration, and the
//! window.

use bytes::Bytes;
use prost::Message as _;
use skep_raft::{Member, Membership, RaftId};

use super::{
    chain::{Block, ChainError, Header, Kind, LedgerBlock, Tip, check_link},
    consenters::Configuration,
    envelope::{Fingerprint, Key, fingerprint, key},
    window::{self, Window},
};
use crate::{core::chain::Hash, wire};

/// The replicated state.
#[derive(Debug, Default)]
pub struct State {
    tip: Option<Tip>,
    configuration: Option<Configuration>,
    window: Window,
}

/// A captured state, cheap to create.
#[derive(Debug)]
pub struct Captured {
    tip: Option<Tip>,
    configuration: Option<Configuration>,
    window: window::Captured,
}

/// Why a snapshot is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid snapshot of the chain: {0}")]
pub struct SnapshotError(&'static str);

/// Encodes a block as a raft log entry, with its proposer and ticket.
pub fn encode_proposal(proposer: u64, ticket: u64, block: &Block) -> Bytes {
    let block = Some(block.to_wire(None));
    wire::Proposal { proposer, ticket, block }.encode_to_vec().into()
}

/// Decodes the block from a raft log entry.
///
/// # Errors
/// [`ChainError::Malformed`].
pub fn decode_proposal(data: Bytes) -> Result<Block, ChainError> {
    let proposal = wire::Proposal::decode(data)
        .map_err(|_| ChainError::Malformed("the entry cannot be decoded"))?;
    Block::from_wire(proposal.block.ok_or(ChainError::Malformed("the entry has no block"))?)
}

/// The keys and fingerprints of a block's envelopes.
fn ids(block: &Block) -> Result<Vec<(Key, Fingerprint)>, ChainError> {
    let id = |item: &Bytes| {
        let envelope = wire::Envelope::decode(item.clone())
            .map_err(|_| ChainError::Malformed("it has content other than envelopes"))?;
        Ok((key(&envelope.submitter, &envelope.id), fingerprint(&Hash::of(item))))
    };
    block.data.iter().map(id).collect()
}

impl State {
    /// Applies the next block. An error leaves the state unchanged: this replica differs from the
    /// others and must stop.
    ///
    /// # Errors
    /// If it is not the next block, or its content does not match.
    pub fn apply(&mut self, ledger_block: &LedgerBlock) -> Result<(), ChainError> {
        let block = &ledger_block.block;
        check_link(self.tip.as_ref().map(|tip| &tip.header), &block.header)?;
        block.check_data()?;
        match block.kind {
            Kind::Configuration => {
                let [item] = block.data.as_slice() else {
                    return Err(ChainError::Malformed(
                        "it does not have exactly one configuration",
                    ));
                };
                let configuration = Configuration::decode(item)
                    .ok_or(ChainError::Malformed("its configuration is invalid"))?;
                self.configuration = Some(configuration);
            }
            Kind::Envelopes => {
                let configuration = self.configuration.as_ref();
                let configuration = configuration
                    .ok_or(ChainError::Malformed("the first block is not a configuration"))?;
                let window_blocks = configuration.limits.window_blocks;
                self.window.add(block.header.number, ids(block)?, window_blocks);
            }
        }
        self.tip = Some(ledger_block.tip());
        Ok(())
    }

    /// The end of the chain.
    pub fn tip(&self) -> Option<Tip> {
        self.tip
    }

    /// The configuration; `None` only before the first block.
    pub fn configuration(&self) -> Option<&Configuration> {
        self.configuration.as_ref()
    }

    /// The recently ordered envelopes.
    pub fn window(&self) -> &Window {
        &self.window
    }

    /// Captures the current state.
    pub fn capture(&self) -> Captured {
        Captured {
            tip: self.tip,
            configuration: self.configuration.clone(),
            window: self.window.capture(),
        }
    }

    /// Decodes a snapshot and its membership.
    ///
    /// # Errors
    /// If the snapshot is invalid.
    pub fn restore(data: Bytes) -> Result<(State, Membership), SnapshotError> {
        let snapshot =
            wire::Snapshot::decode(data).map_err(|_| SnapshotError("it cannot be decoded"))?;
        let tip = match &snapshot.tip {
            None => None,
            Some(header) => {
                let header = Header::from_wire(header);
                let header = header.ok_or(SnapshotError("its header has no hashes"))?;
                Some(Tip { header, index: snapshot.tip_index })
            }
        };
        let configuration = match snapshot.configuration {
            None => None,
            Some(wire) => Some(
                Configuration::from_wire(wire)
                    .ok_or(SnapshotError("its configuration is invalid"))?,
            ),
        };
        let window =
            Window::from_wire(snapshot.window).ok_or(SnapshotError("its window is invalid"))?;
        let members: Option<Vec<_>> =
            snapshot.members.iter().map(|member| Member::decode(member)).collect();
        let members = members.ok_or(SnapshotError("its members cannot be decoded"))?;
        let removed = snapshot.removed.into_iter().map(RaftId);
        Ok((State { tip, configuration, window }, Membership::new(members, removed)))
    }
}

impl Captured {
    /// The last included block.
    pub fn tip(&self) -> Option<Tip> {
        self.tip
    }

    /// Encodes the snapshot.
    pub fn encode(&self, membership: &Membership) -> Bytes {
        let snapshot = wire::Snapshot {
            tip: self.tip.map(|tip| tip.header.to_wire()),
            tip_index: self.tip.map_or(0, |tip| tip.index),
            configuration: self.configuration.as_ref().map(Configuration::to_wire),
            window: self.window.to_wire(),
            members: membership.members().map(|member| member.encode().into()).collect(),
            removed: membership.removed().map(|raft_id| raft_id.0).collect(),
        };
        snapshot.encode_to_vec().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::envelope::Submission;
    use crate::core::limits::Limits;
    use crate::core::window::Lookup;

    fn configuration() -> Configuration {
        Configuration {
            chain_id: "chain".to_owned(),
            limits: Limits::default(),
            consenters: Default::default(),
        }
    }

    fn ledger_block(number: u64, previous: Hash, kind: Kind, items: &[Bytes]) -> LedgerBlock {
        let items = items.iter().map(|item| (item.clone(), Hash::of(item))).collect();
        LedgerBlock {
            block: Block::next(number, previous, kind, items),
            index: number + 5,
            term: 1,
        }
    }

    fn submission(id: &str) -> Submission {
        let envelope =
            wire::Envelope { submitter: "a".into(), id: id.into(), ..Default::default() };
        Submission::new(&envelope).unwrap()
    }

    #[test]
    fn the_state_follows_from_the_blocks_and_survives_a_snapshot() {
        let mut state = State::default();
        let first =
            ledger_block(0, Hash::default(), Kind::Configuration, &[configuration().encode()]);
        let envelope = submission("1");
        let items = [envelope.bytes.clone()];
        let second = ledger_block(1, first.block.header.hash(), Kind::Envelopes, &items);
        state.apply(&first).unwrap();
        state.apply(&second).unwrap();

        let member = Member { raft_id: RaftId(4), node_id: "1-7".into(), addr: "a:1".into() };
        let membership = Membership::new([member], [RaftId(9)]);
        let data = state.capture().encode(&membership);
        let (restored, members) = State::restore(data).unwrap();
        assert_eq!(members, membership);
        for state in [&state, &restored] {
            assert_eq!(state.tip(), Some(second.tip()));
            assert_eq!(state.configuration(), Some(&configuration()));
            let known = state.window().look_up(&envelope.key, envelope.fingerprint());
            assert_eq!(known, Lookup::In(1));
        }
    }

    #[test]
    fn an_invalid_block_does_not_change_the_state() {
        let first =
            ledger_block(0, Hash::default(), Kind::Configuration, &[configuration().encode()]);
        let hash = first.block.header.hash();
        let item = submission("1").bytes;
        let mut lying = ledger_block(1, hash, Kind::Envelopes, std::slice::from_ref(&item));
        lying.block.data.push(item.clone());

        for (what, block) in [
            ("one that is ahead", ledger_block(2, hash, Kind::Envelopes, &[])),
            (
                "one that is linked elsewhere",
                ledger_block(1, Hash::default(), Kind::Envelopes, &[]),
            ),
            ("one that holds something else than it says", lying),
            (
                "no envelopes",
                ledger_block(1, hash, Kind::Envelopes, &[Bytes::from_static(b"\xff")]),
            ),
            ("no configuration", ledger_block(1, hash, Kind::Configuration, &[Bytes::new()])),
            (
                "two configurations",
                ledger_block(1, hash, Kind::Configuration, &[item.clone(), item]),
            ),
        ] {
            let mut state = State::default();
            state.apply(&first).unwrap();
            assert!(state.apply(&block).is_err(), "{what}");
            assert_eq!(state.tip(), Some(first.tip()), "{what}");
        }
    }

    #[test]
    fn the_first_block_must_be_a_configuration() {
        let block = ledger_block(0, Hash::default(), Kind::Envelopes, &[submission("1").bytes]);
        assert_eq!(
            State::default().apply(&block),
            Err(ChainError::Malformed("the first block is not a configuration"))
        );
    }
}
