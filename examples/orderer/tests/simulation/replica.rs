//! An orderer in the simulation. Its ledger is written in its own steps, or when a snapshot needs
//! it.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use skep_orderer::{
    core::{
        chain::{Header, LedgerBlock},
        leader::{Outcome, Proposal},
        ledger_sync::Work,
        orderer::Orderer,
    },
    ledger::{Ledger, Reader},
    machine::{Machine, OrdererContext, Shared},
};
use skep_raft::{
    ApplyError, Committed, Epoch, Membership, Refusal, RestoreError, SnapshotError, SnapshotWriter,
    StateMachine, Ticket, sim::Host,
};

use crate::{
    bugs::{Bug, without_window},
    disk::Disk,
    program::configuration,
};

/// Number of times that a ledger was behind a snapshot, in all histories.
pub static PULLED: AtomicU64 = AtomicU64::new(0);

/// Identifies a submission.
pub type Token = u64;

/// The environment of a simulated orderer.
pub struct NodeContext {
    host: Host,
    answers: Mutex<Vec<(Token, Outcome)>>,
    ledger: Mutex<Ledger>,
}

impl OrdererContext<Token> for NodeContext {
    fn propose(&self, proposal: Proposal) -> Result<(), Refusal> {
        self.host.propose(proposal.epoch, proposal.ticket, proposal.data)
    }

    fn answer(&self, waiter: Token, outcome: Outcome) {
        self.answers.lock().push((waiter, outcome));
    }

    fn changed(&self) {}

    fn await_ledger(&self, number: u64) -> Result<(), SnapshotError> {
        if self.ledger.lock().reader().height() > number {
            Ok(())
        } else {
            Err(SnapshotError::new("the ledger is behind"))
        }
    }
}

/// A replica.
pub struct Replica {
    shared: Arc<Shared<Token, NodeContext>>,
    machine: Machine<Token, NodeContext>,
    ledgers: Ledgers,
    bug: Option<Bug>,
    pub life: u32,
    pub reader: Reader,
}

/// The latest ledger of each place. Together they have every block.
pub type Ledgers = Arc<Mutex<BTreeMap<usize, Reader>>>;

/// Opens a ledger.
pub fn open(disk: &Disk) -> Ledger {
    let ledger = Ledger::open(Arc::new(disk.clone()));
    ledger.expect("no crash leaves a ledger that cannot be opened")
}

impl Replica {
    pub fn new(host: Host, disk: &Disk, ledgers: Ledgers, bug: Option<Bug>) -> Replica {
        let ledger = open(disk);
        let (reader, life) = (ledger.reader(), host.life);
        ledgers.lock().insert(host.place, reader.clone());
        // Place and life identify this replica's entries.
        let proposer = (host.place as u64) << 32 | u64::from(life);
        let orderer = Orderer::new(proposer, ledger.tip(), Some(configuration()));
        let context = NodeContext { host, answers: Mutex::default(), ledger: Mutex::new(ledger) };
        let shared = Shared::new(orderer, context);
        Replica { machine: Machine(shared.clone()), shared, ledgers, bug, life, reader }
    }

    pub fn read<R>(&self, read: impl FnOnce(&Orderer<Token>) -> R) -> R {
        self.shared.read(read)
    }

    pub fn update<R>(&self, update: impl FnOnce(&mut Orderer<Token>) -> R) -> R {
        self.shared.update(update)
    }

    pub fn take_answers(&self) -> Vec<(Token, Outcome)> {
        std::mem::take(&mut self.shared.context.answers.lock())
    }

    /// Runs one action for the ledger, with another orderer's ledger as the peer. `false` if there
    /// is none, or it cannot be done.
    pub fn keep(&self, now: Duration) -> bool {
        let work = self.update(Orderer::work).expect("the ledger is of this chain");
        let ledgers = self.ledgers.lock().clone();
        let peer = |through| ledgers.values().find(|ledger| ledger.height() > through);

        match work {
            None => false,
            Some(Work::Write(blocks)) => {
                let mut ledger = self.shared.context.ledger.lock();
                ledger.append(&blocks).expect("the next blocks can be appended");
                let tip = ledger.tip().expect("something was written");
                drop(ledger);
                self.update(|orderer| orderer.wrote(now, tip));
                true
            }
            Some(Work::Headers { from, through }) => {
                let Some(peer) = peer(through) else { return false };
                let headers =
                    (from..=through).map(|number| peer.header(number).expect("it is there"));
                let headers: Vec<Header> = headers.collect();
                self.update(|orderer| orderer.headers(&headers)).expect("nobody lies here");
                PULLED.fetch_add(1, Ordering::Relaxed);
                true
            }
            Some(Work::Blocks { from, through }) => {
                let Some(peer) = peer(through) else { return false };
                let some = from..=through.min(from + 2);
                let blocks = some.map(|number| peer.block(number).expect("it is there"));
                let blocks: Vec<LedgerBlock> = blocks.collect();
                self.update(|orderer| orderer.fetched(blocks)).expect("nobody lies here");
                true
            }
        }
    }
}

impl StateMachine for Replica {
    fn apply(&mut self, entries: Vec<Committed>) -> Result<(), ApplyError> {
        self.machine.apply(entries)
    }

    fn refused(&mut self, ticket: Ticket, why: Refusal) {
        self.machine.refused(ticket, why);
    }

    fn leading(&mut self, epoch: Epoch, commit_index: u64) {
        self.machine.leading(epoch, commit_index);
    }

    fn following(&mut self) {
        self.machine.following();
    }

    fn snapshot(&self) -> SnapshotWriter {
        // A process would wait for its ledger here; in the simulation no time passes.
        while self.keep(Duration::ZERO) {}
        self.machine.snapshot()
    }

    fn restore(&mut self, index: u64, data: Bytes) -> Result<Membership, RestoreError> {
        let forgets = self.bug == Some(Bug::ForgetWindow);
        self.machine.restore(index, if forgets { without_window(data) } else { data })
    }
}
