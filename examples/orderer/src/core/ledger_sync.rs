//! Decides what to write to the ledger, and what to fetch from other orderers.
//!
//! Raft delivers committed blocks in order. Most follow the last block of the ledger and are
//! written; after a restart some are there already and are skipped. After a snapshot that is ahead
//! of the ledger, new blocks wait until the missing ones are fetched: first their headers, which
//! must link the ledger's last block to a hash from raft, then the blocks, which must match their
//! headers. So a peer can refuse to help, but cannot send wrong blocks.

use std::collections::VecDeque;

use super::chain::{ChainError, Hash, Header, LedgerBlock, Tip, check_link};

/// Maximum bytes of blocks that wait for the ledger. Further ones are fetched from others later. A
/// leader has far fewer; this is for an orderer that is behind or has a slow disk.
pub const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Maximum bytes per write, unless a single block is larger. Limits what a crash can destroy.
pub const WRITE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Maximum number of missing blocks that can be fetched. Their header hashes are held in memory: 32
/// MiB for this many.
pub const GAP_BLOCKS_MAX: u64 = 1 << 20;

/// The next action. There is one at a time, and its result must be reported before the next one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// Write and sync these blocks, then call [`LedgerSync::wrote`].
    Write(Vec<LedgerBlock>),
    /// Request these headers from a peer, then call [`LedgerSync::headers`] if it answers.
    Headers {
        /// The number of the first block whose header is requested.
        from: u64,
        /// The number of the last block whose header is requested.
        through: u64,
    },
    /// Request these blocks from a peer, then call [`LedgerSync::fetched`] with the first ones, if
    /// it answers.
    Blocks {
        /// The number of the first block to request.
        from: u64,
        /// The number of the last block to request.
        through: u64,
    },
}

/// The ledger and the chain contradict each other, so this orderer must stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LedgerSyncError {
    /// The ledger's last block is not in the chain.
    #[error(
        "the ledger belongs to another chain: its block {number} differs; move the data folder away"
    )]
    OtherChain {
        /// The ledger's last block.
        number: u64,
    },
    /// The ledger is too far behind.
    #[error(
        "the ledger is {blocks} blocks behind, too many to fetch; copy another orderer's ledger"
    )]
    Behind {
        /// Number of missing blocks.
        blocks: u64,
    },
}

/// Why an answer from a peer is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    /// Wrong number of headers.
    #[error("it sent {found} headers; expected {expected}")]
    Count {
        /// The number of headers that were requested.
        expected: u64,
        /// The number of headers that the peer sent.
        found: u64,
    },
    /// The peer's headers do not continue the chain from the last block.
    #[error(transparent)]
    Chain(#[from] ChainError),
    /// The peer's headers do not lead to the hash that raft has committed.
    #[error("its headers lead to {found}; expected {expected}")]
    Goal {
        /// The hash that raft has committed.
        expected: Hash,
        /// The hash that the peer's headers lead to.
        found: Hash,
    },
    /// A block does not match its header.
    #[error("its block {number} does not match its header")]
    Block {
        /// The number of the mismatched block.
        number: u64,
    },
}

/// The way to handle a committed block, given the end of the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockAction {
    /// The ledger has it already.
    Skip,
    /// The block directly follows the ledger's last block.
    Append,
    /// Other blocks are missing before it.
    Later,
    /// The ledger belongs to another chain.
    Conflict,
}

/// Decides what to do with a committed block, given the end of the ledger. Block numbers and log
/// indexes must both increase, because the ledger was written from the same log.
pub fn block_action(ledger: Option<Tip>, ledger_block: &LedgerBlock) -> BlockAction {
    let (number, header) = (ledger_block.block.header.number, &ledger_block.block.header);
    let Some(tip) = ledger else {
        return if number == 0 { BlockAction::Append } else { BlockAction::Later };
    };
    let last = tip.header.number;
    if (number <= last) != (ledger_block.index <= tip.index)
        || (number == last && *header != tip.header)
    {
        return BlockAction::Conflict;
    }
    if number <= last {
        BlockAction::Skip
    } else if number > last + 1 {
        BlockAction::Later
    } else if check_link(Some(&tip.header), header).is_ok() {
        BlockAction::Append
    } else {
        BlockAction::Conflict
    }
}

/// Checks that headers link the ledger's last block to a known hash. Returns their hashes.
///
/// # Errors
/// The first difference.
pub fn check_headers(
    ledger: Option<&Header>,
    headers: &[Header],
    expected: u64,
    goal: Hash,
) -> Result<Vec<Hash>, FetchError> {
    if headers.len() as u64 != expected {
        return Err(FetchError::Count { expected, found: headers.len() as u64 });
    }
    let mut last = ledger;
    let mut hashes = Vec::with_capacity(headers.len());
    for header in headers {
        check_link(last, header)?;
        hashes.push(header.hash());
        last = Some(header);
    }
    match hashes.last() {
        Some(found) if *found != goal => Err(FetchError::Goal { expected: goal, found: *found }),
        _ => Ok(hashes),
    }
}

/// Compares the ledger with the chain, and decides what to do next.
#[derive(Debug)]
pub struct LedgerSync {
    /// The end of the ledger.
    ledger: Option<Tip>,
    /// The end of the chain, according to raft.
    chain: Option<Tip>,
    /// Consecutive committed blocks that wait to be written to the ledger.
    queue: VecDeque<LedgerBlock>,
    queue_bytes: usize,
    /// Verified hashes of the blocks after the ledger's last one.
    expected: VecDeque<Hash>,
    /// Verified blocks from a peer that follow the ledger's last one.
    fetched: Vec<LedgerBlock>,
}

impl LedgerSync {
    /// Starts with a ledger that ends here.
    pub fn new(ledger: Option<Tip>) -> Self {
        LedgerSync {
            ledger,
            chain: None,
            queue: VecDeque::new(),
            queue_bytes: 0,
            expected: VecDeque::new(),
            fetched: Vec::new(),
        }
    }

    /// The end of the ledger.
    pub fn ledger(&self) -> Option<Tip> {
        self.ledger
    }

    /// Whether the ledger has all blocks that raft has delivered.
    pub fn is_complete(&self) -> bool {
        Tip::next_number(self.ledger) >= Tip::next_number(self.chain)
    }

    /// Adds a committed block.
    ///
    /// # Errors
    /// If the ledger belongs to another chain.
    pub fn applied(&mut self, ledger_block: LedgerBlock) -> Result<(), LedgerSyncError> {
        self.chain = Some(ledger_block.tip());
        match block_action(self.ledger, &ledger_block) {
            BlockAction::Conflict => return Err(self.other_chain()),
            BlockAction::Skip => return Ok(()),
            BlockAction::Append | BlockAction::Later => {}
        }
        let bytes = ledger_block.block.data_bytes();
        let takes = match self.queue.back() {
            None => true,
            Some(last) => {
                last.block.header.number + 1 == ledger_block.block.header.number
                    && self.queue_bytes + bytes <= QUEUE_BYTES_MAX
            }
        };
        if takes {
            self.queue_bytes += bytes;
            self.queue.push_back(ledger_block);
        }
        Ok(())
    }

    /// The replicated state was restored from a snapshot that ends here.
    ///
    /// # Errors
    /// If the ledger belongs to another chain.
    pub fn restored(&mut self, chain: Option<Tip>) -> Result<(), LedgerSyncError> {
        self.chain = chain;
        match (self.ledger, chain) {
            (Some(ledger), Some(chain))
                if ledger.header.number == chain.header.number && ledger != chain =>
            {
                Err(self.other_chain())
            }
            _ => Ok(()),
        }
    }

    fn other_chain(&self) -> LedgerSyncError {
        LedgerSyncError::OtherChain { number: self.ledger.map_or(0, |tip| tip.header.number) }
    }

    /// The number and hash of the block that the ledger must reach before queued blocks can be
    /// written.
    fn goal(&self) -> Option<(u64, Hash)> {
        match self.queue.front() {
            Some(first) => {
                let header = &first.block.header;
                Some((header.number.checked_sub(1)?, header.previous))
            }
            None => self.chain.map(|tip| (tip.header.number, tip.header.hash())),
        }
    }

    /// The next action.
    ///
    /// # Errors
    /// If the ledger cannot catch up with the chain.
    pub fn work(&mut self) -> Result<Option<Work>, LedgerSyncError> {
        if !self.fetched.is_empty() {
            return Ok(Some(Work::Write(self.fetched.clone())));
        }
        let next = Tip::next_number(self.ledger);
        if let Some(first) = self.queue.front() {
            match block_action(self.ledger, first) {
                BlockAction::Append => return Ok(Some(Work::Write(self.first_of_queue()))),
                BlockAction::Later => {}
                BlockAction::Skip | BlockAction::Conflict => return Err(self.other_chain()),
            }
        }
        let Some((through, hash)) = self.goal() else { return Ok(None) };
        if through < next {
            let ours = self.ledger.filter(|tip| tip.header.number == through);
            let same = ours.is_none_or(|tip| tip.header.hash() == hash);
            return if same { Ok(None) } else { Err(self.other_chain()) };
        }
        if !self.expected.is_empty() {
            let through = next + self.expected.len() as u64 - 1;
            return Ok(Some(Work::Blocks { from: next, through }));
        }
        let blocks = through - next + 1;
        if blocks > GAP_BLOCKS_MAX {
            return Err(LedgerSyncError::Behind { blocks });
        }
        Ok(Some(Work::Headers { from: next, through }))
    }

    fn first_of_queue(&self) -> Vec<LedgerBlock> {
        let mut bytes = 0;
        let fits = |ledger_block: &&LedgerBlock| {
            let first = bytes == 0;
            bytes += ledger_block.block.data_bytes().max(1);
            first || bytes <= WRITE_BYTES_MAX
        };
        self.queue.iter().take_while(fits).cloned().collect()
    }

    /// Takes the requested headers from a peer.
    ///
    /// # Errors
    /// If they do not lead to the chain. Ask another peer then.
    pub fn headers(&mut self, headers: &[Header]) -> Result<(), FetchError> {
        let Some((through, hash)) = self.goal() else { return Ok(()) };
        let expected = (through + 1).saturating_sub(Tip::next_number(self.ledger));
        let ledger = self.ledger.map(|tip| tip.header);
        self.expected = check_headers(ledger.as_ref(), headers, expected, hash)?.into();
        Ok(())
    }

    /// Takes the first of the requested blocks from a peer.
    ///
    /// # Errors
    /// If a block does not match its header. The ones before it are kept.
    pub fn fetched(&mut self, blocks: Vec<LedgerBlock>) -> Result<(), FetchError> {
        for ledger_block in blocks {
            let header = &ledger_block.block.header;
            let number = header.number;
            if self.expected.get(self.fetched.len()) != Some(&header.hash()) {
                return Err(FetchError::Block { number });
            }
            ledger_block.block.check_data()?;
            self.fetched.push(ledger_block);
        }
        Ok(())
    }

    /// The ledger is durable up to here.
    pub fn wrote(&mut self, ledger: Tip) {
        self.ledger = Some(ledger);
        let number = ledger.header.number;
        for ledger_block in std::mem::take(&mut self.fetched) {
            if ledger_block.block.header.number <= number {
                self.expected.pop_front();
            } else {
                self.fetched.push(ledger_block);
            }
        }
        while self
            .queue
            .front()
            .is_some_and(|ledger_block| ledger_block.block.header.number <= number)
        {
            if let Some(ledger_block) = self.queue.pop_front() {
                self.queue_bytes -= ledger_block.block.data_bytes();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::chain::{Block, Kind};
    use bytes::Bytes;

    /// A chain of blocks. The log index of each is ten times its number.
    fn chain(blocks: u64, salt: &str) -> Vec<LedgerBlock> {
        let mut previous = Hash::default();
        (0..blocks)
            .map(|number| {
                let item = Bytes::from(format!("{salt}{number}"));
                let items = vec![(item.clone(), Hash::of(&item))];
                let block = Block::next(number, previous, Kind::Envelopes, items);
                previous = block.header.hash();
                LedgerBlock { block, index: number * 10 + 3, term: 1 }
            })
            .collect()
    }

    fn headers(blocks: &[LedgerBlock]) -> Vec<Header> {
        blocks.iter().map(|ledger_block| ledger_block.block.header).collect()
    }

    #[test]
    fn a_committed_block_is_written_once() {
        let ours = chain(5, "a");
        let other = chain(5, "b");
        let tip = Some(ours[2].tip());
        let moved = LedgerBlock { index: 999, ..ours[1].clone() };
        let early = LedgerBlock { index: 2, ..ours[3].clone() };
        for (what, ledger, block, expected) in [
            ("the first block", None, &ours[0], BlockAction::Append),
            ("a block after a snapshot, into an empty ledger", None, &ours[3], BlockAction::Later),
            ("a block that is there", tip, &ours[1], BlockAction::Skip),
            ("the last one that is there", tip, &ours[2], BlockAction::Skip),
            ("the next one", tip, &ours[3], BlockAction::Append),
            ("one after a gap", tip, &ours[4], BlockAction::Later),
            ("another chain's last one", tip, &other[2], BlockAction::Conflict),
            ("another chain's next one", tip, &other[3], BlockAction::Conflict),
            ("one that is there, from a later entry", tip, &moved, BlockAction::Conflict),
            ("the next one, from an entry that is there", tip, &early, BlockAction::Conflict),
        ] {
            assert_eq!(block_action(ledger, block), expected, "{what}");
        }
    }

    #[test]
    fn headers_must_lead_to_a_hash_from_raft() {
        let ours = headers(&chain(6, "a"));
        let other = headers(&chain(6, "b"));
        let goal = ours[5].hash();
        let mixed = [ours[2], ours[3], other[4], ours[5]];
        for (what, from, sent, good) in [
            ("all of them", Some(&ours[1]), &ours[2..], true),
            ("from the beginning", None, &ours[..], true),
            ("too few", Some(&ours[1]), &ours[2..5], false),
            ("too many", Some(&ours[1]), &ours[1..], false),
            ("of another chain", Some(&ours[1]), &other[2..], false),
            ("another chain from the beginning", None, &other[..], false),
            ("one of another chain", Some(&ours[1]), &mixed[..], false),
        ] {
            let expected = 5 - from.map_or(0, |header| header.number + 1) + 1;
            let found = check_headers(from, sent, expected, goal);
            assert_eq!(found.is_ok(), good, "{what}: {found:?}");
        }
    }

    /// Runs all actions with a peer that has `blocks`. Returns the numbers of the written blocks.
    fn keep(ledger_sync: &mut LedgerSync, blocks: &[LedgerBlock]) -> Vec<u64> {
        let mut written = Vec::new();
        while let Some(work) = ledger_sync.work().unwrap() {
            match work {
                Work::Write(batch) => {
                    written
                        .extend(batch.iter().map(|ledger_block| ledger_block.block.header.number));
                    ledger_sync.wrote(batch.last().unwrap().tip());
                }
                Work::Headers { from, through } => {
                    let asked = &blocks[from as usize..=through as usize];
                    ledger_sync.headers(&headers(asked)).unwrap();
                }
                Work::Blocks { from, through } => {
                    // A peer may send fewer blocks than requested.
                    let last = through.min(from + 1) as usize;
                    ledger_sync.fetched(blocks[from as usize..=last].to_vec()).unwrap();
                }
            }
        }
        written
    }

    #[test]
    fn a_replay_writes_only_missing_blocks() {
        let chain = chain(6, "a");
        let mut ledger_sync = LedgerSync::new(Some(chain[3].tip()));
        ledger_sync.restored(Some(chain[1].tip())).unwrap();
        for ledger_block in &chain[2..] {
            ledger_sync.applied(ledger_block.clone()).unwrap();
        }
        assert_eq!(keep(&mut ledger_sync, &[]), [4, 5]);
        assert!(ledger_sync.is_complete());
    }

    #[test]
    fn missing_blocks_are_fetched_after_a_snapshot() {
        let chain = chain(12, "a");
        for (what, ledger, snapshot) in [("some blocks", Some(2), 8), ("everything", None, 8)] {
            let mut ledger_sync = LedgerSync::new(ledger.map(|at: usize| chain[at].tip()));
            ledger_sync.restored(Some(chain[snapshot].tip())).unwrap();
            for ledger_block in &chain[snapshot + 1..] {
                ledger_sync.applied(ledger_block.clone()).unwrap();
            }
            assert!(!ledger_sync.is_complete(), "{what}");
            let first = ledger.map_or(0, |at| at as u64 + 1);
            assert_eq!(keep(&mut ledger_sync, &chain), (first..12).collect::<Vec<_>>(), "{what}");
            assert!(ledger_sync.is_complete(), "{what}");
        }
    }

    #[test]
    fn a_ledger_of_another_chain_is_detected() {
        let (ours, other) = (chain(6, "a"), chain(6, "b"));
        let refused = Err(LedgerSyncError::OtherChain { number: 3 });
        let ledger_sync = || LedgerSync::new(Some(other[3].tip()));
        assert_eq!(ledger_sync().restored(Some(ours[3].tip())), refused, "by a snapshot");
        assert_eq!(ledger_sync().applied(ours[3].clone()), refused, "by an entry");
        assert_eq!(ledger_sync().applied(ours[4].clone()), refused, "by the next one");
        let mut behind = ledger_sync();
        behind.restored(Some(ours[5].tip())).unwrap();
        assert!(behind.headers(&headers(&ours[4..])).is_err(), "by what a peer sends");
    }

    #[test]
    fn a_wrong_block_from_a_peer_is_refused() {
        let (ours, other) = (chain(6, "a"), chain(6, "b"));
        let mut ledger_sync = LedgerSync::new(Some(ours[1].tip()));
        ledger_sync.restored(Some(ours[5].tip())).unwrap();
        ledger_sync.headers(&headers(&ours[2..])).unwrap();
        let mut forged = ours[3].clone();
        forged.block.data = other[3].block.data.clone();
        let sent = vec![ours[2].clone(), forged];
        assert_eq!(ledger_sync.fetched(sent), Err(ChainError::Data { number: 3 }.into()));
        assert_eq!(
            ledger_sync.fetched(vec![other[3].clone()]),
            Err(FetchError::Block { number: 3 })
        );
        assert_eq!(keep(&mut ledger_sync, &ours), [2, 3, 4, 5], "what was good is kept");
    }

    #[test]
    fn blocks_beyond_the_queue_limit_are_fetched_later() {
        let chain = chain(10, "a");
        let mut ledger_sync = LedgerSync::new(None);
        ledger_sync.queue_bytes = QUEUE_BYTES_MAX - 3;
        for ledger_block in &chain {
            ledger_sync.applied(ledger_block.clone()).unwrap();
        }
        assert_eq!(ledger_sync.queue.len(), 1, "a block has two bytes");
        ledger_sync.queue_bytes = 2;
        assert_eq!(keep(&mut ledger_sync, &chain), (0..10).collect::<Vec<_>>());
    }
}
