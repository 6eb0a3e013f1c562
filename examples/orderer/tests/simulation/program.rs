//! The chain and its submitters as a program for the simulation.

use std::{collections::BTreeMap, time::Duration};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use skep_orderer::{
    core::{
        consenters::{Change, Configuration, Consenter},
        limits::Limits,
    },
    ledger::Reader,
};
use skep_raft::{
    Member, Membership, RaftId, ReadError,
    sim::{Host, Program, ReadToken, Turn, Violation},
};

use crate::{
    bugs::Bug,
    disk::Disk,
    invariants::Seen,
    replica::{Ledgers, Replica, Token, open},
    submitters::Submitter,
};

/// Small enough that most histories reach them.
pub const LIMITS: Limits = Limits {
    messages_max: 4,
    preferred_bytes: 300,
    absolute_bytes: 600,
    timeout: Duration::from_millis(60),
    in_flight_max: 3,
    // More blocks than are ordered within a submitter's timeout.
    window_blocks: 300,
};

const SUBMITTERS: usize = 5;
const PLACES: usize = 8;
/// Envelopes that must be acknowledged after the faults have ended.
const CALM_ENVELOPES: usize = 10;

/// The configuration in the first block.
pub fn configuration() -> Configuration {
    Configuration { chain_id: "chain".to_owned(), limits: LIMITS, consenters: BTreeMap::new() }
}

/// The program.
pub struct Chain {
    rng: StdRng,
    disks: Vec<Disk>,
    ledgers: Ledgers,
    submitters: Vec<Submitter>,
    bug: Option<Bug>,
    tokens: Token,
    seen: Seen,
    /// The number of checked blocks in each ledger.
    looked: BTreeMap<u32, u64>,
    violation: Option<Violation>,
    calm_from: Option<usize>,
}

impl Chain {
    pub fn new(seed: u64, bug: Option<Bug>) -> Chain {
        Chain {
            rng: StdRng::seed_from_u64(seed ^ 0x0c4a),
            disks: (0..PLACES).map(|_| Disk::default()).collect(),
            ledgers: Ledgers::default(),
            submitters: (0..SUBMITTERS).map(|number| Submitter::new(number, bug)).collect(),
            bug,
            tokens: 0,
            seen: Seen::default(),
            looked: BTreeMap::new(),
            violation: None,
            calm_from: None,
        }
    }

    fn acknowledged(&self) -> usize {
        self.submitters.iter().map(|submitter| submitter.acknowledged.len()).sum()
    }

    fn listen(&mut self, machine: &Replica) {
        for (token, outcome) in machine.take_answers() {
            for submitter in &mut self.submitters {
                submitter.told(token, &outcome);
            }
        }
    }

    fn check_ledger(&mut self, place: usize, machine: &Replica) {
        let from = self.looked.entry(machine.life).or_default();
        let looked = self.seen.ledger(place, &machine.reader, *from);
        *from = machine.reader.height();
        if let Err(violation) = looked {
            self.violation.get_or_insert(violation);
        }
    }

    /// Sets raft's membership to the configuration, with a delay. The simulation itself changes the
    /// real membership.
    fn follow(machine: &Replica) {
        let members = machine.read(|orderer| {
            let consenters = orderer.state().configuration().map(|c| c.consenters.clone());
            consenters.unwrap_or_default()
        });
        let members = members.into_values().zip(1..).map(|(consenter, raft_id)| Member {
            raft_id: RaftId(raft_id),
            node_id: format!("{}#1", consenter.id),
            addr: consenter.addr,
        });
        let members = Membership::new(members, []);
        machine.update(|orderer| orderer.members(members));
    }

    /// Adds an orderer to the configuration, or removes it.
    fn reconfigure(&mut self, machine: &Replica) {
        let id = "extra".to_owned();
        let there = machine.read(|orderer| {
            let configuration = orderer.state().configuration();
            configuration.is_some_and(|c| c.consenters.contains_key(&id))
        });
        let add = Change::Add(Consenter { id: id.clone(), addr: "extra:1".to_owned() });
        let keep = Change::Add(Consenter { id: "keep".to_owned(), addr: "keep:1".to_owned() });
        self.tokens += 1;
        let token = self.tokens;
        let change = match self.rng.random_range(0..3) {
            0 => keep,
            _ if there => Change::Remove(id),
            _ => add,
        };
        // A refusal is fine here.
        let _ = machine.update(|orderer| orderer.change(&change, token));
    }
}

impl Program for Chain {
    type Machine = Replica;

    fn machine(&mut self, host: Host) -> Replica {
        let disk = &self.disks[host.place];
        // A ledger may be lost, unless only this one has the end of the chain.
        let ledgers = self.ledgers.lock().clone();
        let own = ledgers.get(&host.place).map_or(0, Reader::height);
        let held = ledgers.values().filter(|ledger| ledger.height() >= own).count();
        if held > 1 && self.rng.random_bool(0.1) {
            disk.wipe();
        }
        Replica::new(host, disk, self.ledgers.clone(), self.bug)
    }

    fn turn(&mut self, turn: &mut Turn<'_, Replica>) {
        let now = Duration::from_millis(turn.now_ms);
        for place in turn.up() {
            let (work, members, change) = (
                turn.rng.random_bool(0.5),
                turn.rng.random_bool(0.3),
                turn.rng.random_range(0..1_500) == 0,
            );
            let Some(machine) = turn.machine(place) else { continue };
            machine.update(|orderer| orderer.tick(now));
            if work {
                machine.keep(now);
            }
            if members {
                Self::follow(machine);
            }
            if change {
                self.reconfigure(machine);
            }
            self.listen(machine);
            self.check_ledger(place, machine);
        }

        if self.calm_from.is_some() && self.content() {
            return;
        }
        let mut tokens = self.tokens;
        for submitter in &mut self.submitters {
            submitter.turn(turn, &mut tokens);
        }
        self.tokens = tokens;
    }

    fn read_done(&mut self, _: ReadToken, _: Result<u64, ReadError>, _: &mut Replica, _: u64) {}

    fn gone(&mut self, host: &Host, machine: Replica) {
        self.listen(&machine);
        self.check_ledger(host.place, &machine);
        let disk = &self.disks[host.place];
        if self.rng.random_bool(0.6) {
            // Fail during a write.
            disk.power_out();
            machine.keep(Duration::ZERO);
        }
        drop(machine);
        // After a kill or a power failure, unsynced data may or may not be there.
        disk.crash(&mut self.rng);
        self.ledgers.lock().insert(host.place, open(disk).reader());
    }

    fn calm(&mut self) {
        self.calm_from = Some(self.acknowledged());
    }

    fn content(&self) -> bool {
        self.calm_from.is_none_or(|from| self.acknowledged() >= from + CALM_ENVELOPES)
    }

    fn check(&mut self, machines: &mut dyn Iterator<Item = &mut Replica>) -> Result<(), Violation> {
        let machines: Vec<_> = machines.collect();
        for (place, machine) in machines.iter().enumerate() {
            // Within an hour, all missing blocks are fetched.
            while machine.keep(Duration::from_secs(3_600)) {}
            self.listen(machine);
            self.check_ledger(place, machine);
        }
        if let Some(violation) = self.violation.take() {
            return Err(violation);
        }
        let heights: Vec<_> = machines.iter().map(|machine| machine.reader.height()).collect();
        let complete = machines.iter().all(|machine| machine.read(|o| o.is_complete()));
        if !complete || heights.iter().any(|height| *height != self.seen.height()) {
            let detail = format!("ledgers hold {heights:?} of {} blocks", self.seen.height());
            return Err(Violation::new("same_chain", detail));
        }
        self.submitters.iter().try_for_each(|submitter| self.seen.told(submitter))
    }
}
