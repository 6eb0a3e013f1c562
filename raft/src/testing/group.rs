//! Several cores with a network and disks that the test controls. Nothing happens unless the test
//! triggers it, so each run of a test is identical.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::{MemStore, Recorder};
use crate::{
    Batch, Config, LogStore as _, Membership, ProbeError, RaftId, SnapshotMeta, Start, StartError,
    StateMachine as _, Status, StopReason, Ticket, Timing,
    core::{Answer, Core, Envelope, Event, Output, Persist, RequestId, prepare},
    message_check::{self, MessageVerdict},
    sim::delivery::attach_as_etcd,
    wire,
};

/// A member of the test group: its core, disk and state machine.
pub struct Member {
    pub core: Core,
    pub store: MemStore,
    pub recorder: Recorder,
    /// Writes that the disk has not finished; empty unless `slow_disk`.
    pub writes: VecDeque<Persist>,
    pub slow_disk: bool,
    /// Whether its snapshots are sent as etcd sends them: with the voters at the snapshot's index.
    pub old_voters: bool,
    pub answers: BTreeMap<u64, Answer>,
    pub ended: Option<StopReason>,
    pub config: Config,
}

/// A test group. Members are identified by their position in `members`, called their place.
#[derive(Default)]
pub struct Group {
    pub members: Vec<Member>,
    pub wire: VecDeque<(usize, Envelope)>,
    /// Pairs (from, to) between which messages are lost.
    pub cut: BTreeSet<(usize, usize)>,
    /// The new addresses of members that have moved. Messages to any other address are lost.
    pub moved: BTreeMap<usize, String>,
    /// Addresses that fail a joiner's health check.
    pub unhealthy: BTreeSet<String>,
    /// Pending leader checks: the place of the checking member, and the leader. The test answers
    /// them.
    pub leader_checks: Vec<(usize, RaftId)>,
    last_request: u64,
    last_ticket: u64,
}

pub fn addr(place: usize) -> String {
    format!("10.0.0.{place}:2377")
}

impl Group {
    /// Creates a group of this size, with the first member leading.
    pub fn new(size: usize) -> Self {
        Group::with(size, |_| {})
    }

    /// Creates a group like `new`, and lets `tune` change each member's configuration.
    pub fn with(size: usize, tune: impl Fn(&mut Config)) -> Self {
        let mut group = Group::default();
        let mut config = Config::new(Timing::fast(), 7);
        tune(&mut config);
        let start = Start::Bootstrap { node_id: "node0".to_owned(), addr: addr(0) };
        let founder = Member::start(config, start, MemStore::default()).unwrap();
        group.members.push(founder);
        group.run();
        for _ in 1..size {
            group.grow(&tune);
        }
        group
    }

    /// Joins one more member through the leader.
    pub fn grow(&mut self, tune: &impl Fn(&mut Config)) {
        let place = self.members.len();
        let leader = self.leader();
        let answer = self.ask(leader, |core, request| core.join(request, node(place), addr(place)));
        let Answer::Join(Ok(joined)) = answer else { panic!("no join: {answer:?}") };
        let own = crate::Member {
            raft_id: joined.raft_id,
            node_id: format!("node{place}"),
            addr: addr(place),
        };
        let mut config = Config::new(Timing::fast(), 100 + place as u64);
        tune(&mut config);
        let start = Start::Join { own, members: joined.members };
        self.members.push(Member::start(config, start, MemStore::default()).unwrap());
        self.run();
        self.tick(2);
    }

    pub fn id(&self, place: usize) -> RaftId {
        self.members[place].core.own()
    }

    pub fn status(&self, place: usize) -> Status {
        self.members[place].core.status()
    }

    pub fn place(&self, raft_id: RaftId) -> Option<usize> {
        self.members.iter().position(|member| member.core.own() == raft_id)
    }

    /// Returns the place of the acting leader with the highest term. Panics if there is none.
    pub fn leader(&self) -> usize {
        self.find_leader().expect("there is no leader")
    }

    pub fn find_leader(&self) -> Option<usize> {
        let leads = |place: &usize| {
            self.members[*place].ended.is_none() && self.members[*place].core.epoch().is_some()
        };
        let highest = |place: &usize| self.status(*place).term;
        (0..self.members.len()).filter(leads).max_by_key(highest)
    }

    /// Drops every message from and to a member.
    pub fn isolate(&mut self, place: usize) {
        for other in 0..self.members.len() {
            self.cut.insert((place, other));
            self.cut.insert((other, place));
        }
    }

    pub fn heal(&mut self) {
        self.cut.clear();
    }

    /// Kills a member: the connections to it close.
    pub fn kill(&mut self, place: usize) {
        self.isolate(place);
        let gone = self.id(place);
        for member in self.members.iter_mut().filter(|member| member.core.own() != gone) {
            member.core.report_disconnected(gone);
        }
    }

    /// Answers all checks of the leader.
    pub fn answer_leader_checks(&mut self, is_gone: bool) {
        for (place, leader) in std::mem::take(&mut self.leader_checks) {
            self.members[place].core.leader_checked(leader, is_gone);
        }
    }

    /// Proposes texts at a member, and runs until the group is idle. Returns the tickets.
    pub fn propose(&mut self, place: usize, texts: &[&str]) -> Vec<Ticket> {
        let tickets = self.propose_only(place, texts);
        self.run();
        tickets
    }

    /// Proposes texts at a member without running the group.
    pub fn propose_only(&mut self, place: usize, texts: &[&str]) -> Vec<Ticket> {
        let tickets: Vec<_> = texts.iter().map(|_| self.ticket()).collect();
        let datas = texts.iter().map(|text| Bytes::copy_from_slice(text.as_bytes()));
        self.members[place].core.propose(tickets.iter().copied().zip(datas));
        tickets
    }

    pub fn ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    /// Makes a request, and returns its id.
    pub fn request(&mut self, place: usize, ask: impl FnOnce(&mut Core, RequestId)) -> u64 {
        self.last_request += 1;
        ask(&mut self.members[place].core, RequestId(self.last_request));
        self.last_request
    }

    /// Makes a request and waits for its answer, ticking.
    pub fn ask(&mut self, place: usize, ask: impl FnOnce(&mut Core, RequestId)) -> Answer {
        let request = self.request(place, ask);
        for _ in 0..200 {
            self.run();
            if let Some(answer) = self.members[place].answers.remove(&request) {
                return answer;
            }
            self.tick(1);
        }
        panic!("request {request} was never answered");
    }

    /// Advances all members by this many ticks, and settles after each.
    pub fn tick(&mut self, ticks: usize) {
        for _ in 0..ticks {
            for place in 0..self.members.len() {
                self.members[place].core.tick();
            }
            self.run();
        }
    }

    /// Ticks until `holds` returns true. Panics after 300 ticks.
    pub fn tick_until(&mut self, what: &str, mut holds: impl FnMut(&Group) -> bool) {
        for _ in 0..300 {
            if holds(self) {
                return;
            }
            self.tick(1);
        }
        panic!("never came true: {what}");
    }

    /// Delivers messages and executes outputs until nothing is left.
    pub fn run(&mut self) {
        loop {
            let mut moved = false;
            for place in 0..self.members.len() {
                moved |= self.pump(place);
            }
            while let Some((from, envelope)) = self.wire.pop_front() {
                self.deliver(from, envelope);
                moved = true;
            }
            if !moved && !self.notify_commits() {
                return;
            }
        }
    }

    /// Makes leaders send their pending commit notifications. Returns whether there were any.
    fn notify_commits(&mut self) -> bool {
        let untold = self.members.iter_mut().filter(|member| member.core.commits_unsent());
        untold.map(|member| member.core.notify_commits()).count() > 0
    }

    /// Executes one member's outputs until there are none. Returns whether there were any.
    pub fn pump(&mut self, place: usize) -> bool {
        let mut moved = false;
        loop {
            let output = self.members[place].core.ready();
            if output.is_empty() {
                return moved;
            }
            moved = true;
            let unhealthy = self.unhealthy.clone();
            let check_leader = output.check_leader.clone();
            let sent = self.members[place].perform(output, &unhealthy);
            self.wire.extend(sent.into_iter().map(|envelope| (place, envelope)));
            if let Some(leader) = check_leader {
                self.leader_checks.push((place, leader.raft_id));
            }
        }
    }

    /// Delivers one message, unless the link is cut or the receiver has moved or ended.
    pub fn deliver(&mut self, from: usize, envelope: Envelope) {
        let Some(to) = self.place(envelope.to.raft_id) else { return };
        let moved = self.moved.get(&to).is_some_and(|addr| *addr != envelope.to.addr);
        let lost = moved || self.cut.contains(&(from, to)) || self.members[to].ended.is_some();
        let snapshot = envelope.message.r#type() == skep_proto::raftpb::MessageType::MsgSnap;
        let sender = self.id(from);
        if !lost && self.members[to].core.membership().is_removed(sender) {
            self.members[from].core.report_removed();
        } else if !lost {
            let own = self.members[to].core.own();
            match message_check::check(envelope.message, own) {
                Ok(MessageVerdict::Take(message)) => self.members[to].core.step(message),
                Ok(MessageVerdict::Drop) => {}
                Err(why) => panic!("a member's own message was refused: {why}"),
            }
        }
        if snapshot {
            self.members[from].core.report_snapshot(envelope.to.raft_id, !lost);
        }
    }

    /// Restarts a member from its disk as after a power failure, so unfinished writes are lost.
    /// Then runs the group.
    pub fn restart(&mut self, place: usize, start: Start) {
        self.restart_quietly(place, start);
        self.run();
    }

    /// Restarts a member like `restart`, without running the group.
    pub fn restart_quietly(&mut self, place: usize, start: Start) {
        let (store, config) = {
            let member = &self.members[place];
            (member.store.clone(), member.config.clone())
        };
        let gone = self.id(place);
        for (from, envelope) in std::mem::take(&mut self.wire) {
            if envelope.to.raft_id == gone {
                // The transport would report a lost snapshot. The report has no effect for other
                // messages.
                self.members[from].core.report_snapshot(gone, false);
            } else if from != place {
                self.wire.push_back((from, envelope));
            }
        }
        self.members[place] = Member::start(config, start, store).unwrap();
    }
}

fn node(place: usize) -> String {
    format!("node{place}")
}

impl Member {
    pub fn start(config: Config, start: Start, mut store: MemStore) -> Result<Self, StartError> {
        let recorder = Recorder::default();
        let mut machine = recorder.clone();
        let restored =
            prepare(&config, start, &mut store, |index, data| machine.restore(index, data))?;
        let core = Core::new(config.clone(), restored)?;
        Ok(Member {
            core,
            store,
            recorder,
            writes: VecDeque::new(),
            slow_disk: false,
            old_voters: false,
            answers: BTreeMap::new(),
            ended: None,
            config,
        })
    }

    fn perform(&mut self, output: Output, unhealthy: &BTreeSet<String>) -> Vec<Envelope> {
        let mut sent = output.send;
        for mut envelope in output.send_snapshot {
            let snapshot = self.store.read_snapshot().unwrap().expect("there is a snapshot");
            if self.old_voters {
                attach_as_etcd(&mut envelope.message, snapshot)
            } else {
                wire::attach_snapshot(&mut envelope.message, snapshot)
            }
            sent.push(envelope);
        }
        for persist in output.persist {
            if self.slow_disk || !self.writes.is_empty() {
                self.writes.push_back(persist);
            } else {
                self.write(persist);
            }
        }
        for event in output.events {
            self.event(event, unhealthy);
        }
        sent
    }

    fn write(&mut self, persist: Persist) {
        self.store.append(&persist.batch).unwrap();
        self.core.persisted(persist.number);
    }

    /// Completes up to `count` pending writes of a slow disk.
    pub fn finish_writes(&mut self, count: usize) {
        for _ in 0..count {
            let Some(persist) = self.writes.pop_front() else { return };
            self.write(persist);
        }
    }

    /// Completes all pending writes of a slow disk, and reports only the last one to the core.
    pub fn finish_all_writes(&mut self) {
        let writes = std::mem::take(&mut self.writes);
        let Some(last) = writes.back().map(|write| write.number) else { return };
        let batches: Vec<Batch> = writes.into_iter().map(|write| write.batch).collect();
        for batch in &batches {
            self.store.append(batch).unwrap();
        }
        self.core.persisted(last);
    }

    fn event(&mut self, event: Event, unhealthy: &BTreeSet<String>) {
        match event {
            Event::Apply(entries) => self.recorder.apply(entries).unwrap(),
            Event::Refused(ticket, why) => self.recorder.refused(ticket, why),
            Event::Leading(epoch, index) => self.recorder.leading(epoch, index),
            Event::Following => self.recorder.following(),
            Event::Restore { index, data } => {
                let membership = self.recorder.restore(index, data).unwrap();
                self.core.restored(membership);
            }
            Event::TakeSnapshot { meta, membership } => self.take_snapshot(meta, &membership),
            Event::Compact(through) => self.store.compact(through).unwrap(),
            Event::Probe { request, addr } => {
                let error = || ProbeError("connection refused".to_owned());
                let outcome = if unhealthy.contains(&addr) { Err(error()) } else { Ok(()) };
                self.core.probed(request, outcome);
            }
            Event::Answer(request, answer) => {
                self.answers.insert(request.0, answer);
            }
            Event::Ended(reason) => self.ended = Some(reason),
            Event::EpochEnded(_) | Event::Members(_) => {}
        }
    }

    fn take_snapshot(&mut self, meta: SnapshotMeta, membership: &Membership) {
        let contents = self.recorder.snapshot()(membership).unwrap();
        let staged = self.store.snapshot_stage().stage(meta.clone(), contents).unwrap();
        if self.store.save_snapshot(staged).unwrap() {
            self.core.snapshot_saved(meta, self.store.sizes().snapshot_bytes);
        } else {
            self.core.snapshot_failed();
        }
    }
}
