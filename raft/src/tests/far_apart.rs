//! Tests of distant members: every operation must work with any round trip below the election
//! timeout.

use std::collections::{BTreeMap, VecDeque};

use crate::{
    RaftId,
    core::{Answer, Core, Envelope, RequestId},
    testing::Group,
};

/// From members in one room to just below the election timeout of a second.
const ROUND_TRIPS_MS: [u64; 12] = [1, 20, 100, 150, 199, 200, 201, 300, 450, 600, 750, 900];

const TICK_MS: u64 = 100;

/// A group whose messages have a fixed latency.
struct Far {
    group: Group,
    way_ms: u64,
    now_ms: u64,
    /// Messages in flight, ordered by arrival time.
    under_way: VecDeque<(u64, usize, Envelope)>,
}

impl Far {
    fn new(round_trip_ms: u64) -> Self {
        let way_ms = round_trip_ms.div_ceil(2);
        Far { group: Group::new(3), way_ms, now_ms: 0, under_way: VecDeque::new() }
    }

    /// Advances the time by one millisecond.
    fn pass(&mut self) {
        self.now_ms += 1;
        if self.now_ms.is_multiple_of(TICK_MS) {
            self.group.members.iter_mut().for_each(|member| member.core.tick());
        }
        while self.under_way.front().is_some_and(|(arrives_ms, ..)| *arrives_ms <= self.now_ms) {
            let (_, from, envelope) = self.under_way.pop_front().unwrap();
            self.group.deliver(from, envelope);
        }
        for place in 0..self.group.members.len() {
            self.group.pump(place);
            if self.group.members[place].core.commits_unsent() {
                self.group.members[place].core.notify_commits();
                self.group.pump(place);
            }
        }
        let arrives_ms = self.now_ms + self.way_ms;
        let sent = self.group.wire.drain(..);
        self.under_way.extend(sent.map(|(from, envelope)| (arrives_ms, from, envelope)));
    }

    fn ask(&mut self, place: usize, ask: impl FnOnce(&mut Core, RequestId)) -> Answer {
        let request = self.group.request(place, ask);
        for _ in 0..20_000 {
            self.pass();
            if let Some(answer) = self.group.members[place].answers.remove(&request) {
                return answer;
            }
        }
        panic!("request {request} was never answered");
    }

    fn pass_until(&mut self, what: &str, holds: impl Fn(&Group) -> bool) {
        for _ in 0..20_000 {
            if holds(&self.group) {
                return;
            }
            self.pass();
        }
        panic!("never came true: {what}");
    }
}

#[test]
fn reads_are_answered_within_two_round_trips_on_every_member() {
    for round_trip_ms in ROUND_TRIPS_MS {
        let mut far = Far::new(round_trip_ms);
        let mut asked = BTreeMap::new();
        // A follower's read waits for the next query, which goes to the leader, and from there to a
        // majority.
        let longest_ms = 2 * round_trip_ms + 3 * TICK_MS;
        for now_ms in 0..5_000 {
            if now_ms % 70 == 0 {
                for place in 0..3 {
                    let request = far.group.request(place, |core, request| core.read(request));
                    asked.insert((place, request), now_ms);
                }
            }
            far.pass();
            asked.retain(|(place, request), since_ms| {
                match far.group.members[*place].answers.remove(request) {
                    Some(Answer::Read(Ok(_))) => false,
                    None if now_ms - *since_ms <= longest_ms => true,
                    other => panic!(
                        "round trip {round_trip_ms} ms, member {place}: {other:?} after {} ms",
                        now_ms - *since_ms
                    ),
                }
            });
        }
    }
}

#[test]
fn leadership_is_handed_over() {
    for round_trip_ms in ROUND_TRIPS_MS {
        let mut far = Far::new(round_trip_ms);
        let to: RaftId = far.group.id(2);
        far.group.propose_only(0, &["under way"]);
        let answer = far.ask(0, |core, request| core.transfer_to(request, Some(to)));
        assert_eq!(answer, Answer::Transfer(Ok(to)), "round trip {round_trip_ms} ms");
    }
}

#[test]
fn a_leader_that_is_gone_is_replaced_and_reads_go_on() {
    for round_trip_ms in ROUND_TRIPS_MS {
        let mut far = Far::new(round_trip_ms);
        far.group.isolate(0);
        far.pass_until("a new leader", |group| group.find_leader().is_some_and(|it| it != 0));
        let answer = far.ask(1, |core, request| core.read(request));
        assert!(matches!(answer, Answer::Read(Ok(_))), "round trip {round_trip_ms} ms: {answer:?}");
    }
}
