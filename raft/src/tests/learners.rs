//! New members that get their vote when they have caught up.

use skep_proto::raftpb::MessageType;

use crate::{
    Batch, Config, Entry, EntryKind, HardState, Identity, Joined, LogStore as _, Member, RaftId,
    Start, Timing,
    conf_change::ConfChange,
    core::Answer,
    testing::{Group, GroupMember, MemStore},
};

const ADDR: &str = "10.0.0.9:2377";

fn join(group: &mut Group, learns: bool) -> Joined {
    let leader = group.leader();
    let answer = group.ask(leader, |core, request| {
        if learns {
            core.join_as_learner(request, "new".to_owned(), ADDR.to_owned())
        } else {
            core.join(request, "new".to_owned(), ADDR.to_owned())
        }
    });
    let Answer::Join(Ok(joined)) = answer else { panic!("{answer:?}") };
    joined
}

/// Starts the joiner's core, and returns its place.
fn start(group: &mut Group, joined: Joined) -> usize {
    let own = Member { raft_id: joined.raft_id, node_id: "new".into(), addr: ADDR.into() };
    let start = Start::Join { own, members: joined.members };
    let config = Config { seed: 99, ..group.members[0].config.clone() };
    group.members.push(GroupMember::start(config, start, MemStore::default()).unwrap());
    group.members.len() - 1
}

/// Delivers all pending messages, without executing the receivers' outputs.
fn deliver_all(group: &mut Group) {
    while let Some((from, envelope)) = group.wire.pop_front() {
        group.deliver(from, envelope);
    }
}

fn is_learner(group: &Group, raft_id: RaftId) -> bool {
    group.status(group.leader()).members.is_learner(raft_id)
}

#[test]
fn a_learner_that_never_starts_does_not_block_a_group_of_one_or_two() {
    for size in [1, 2] {
        let mut group = Group::new(size);
        let joined = join(&mut group, true);
        assert_eq!(joined.members.len(), size + 1);
        group.propose(0, &["goes on"]);
        group.tick(50);
        group.propose(0, &["and on"]);
        assert_eq!(group.members[0].recorder.entries(), ["goes on", "and on"]);
        assert!(is_learner(&group, joined.raft_id));
        assert_eq!(group.status(0).tolerated_failures(), Some(0));

        // The joiner's next attempt gets the same id, and all members see it as a voter within a
        // few heartbeats.
        let again = join(&mut group, true);
        assert_eq!(again.raft_id, joined.raft_id);
        let place = start(&mut group, again);
        group.tick(4);
        for member in 0..=place {
            assert!(group.status(member).members.is_voter(joined.raft_id), "{member} of {size}");
        }
    }
}

#[test]
fn a_learner_that_is_gone_is_removed_after_five_minutes() {
    let mut group = Group::new(1);
    let joined = join(&mut group, true);
    group.tick(2_900);
    assert!(is_learner(&group, joined.raft_id));
    group.tick(200);
    assert!(group.status(0).members.is_removed(joined.raft_id));
}

#[test]
fn a_learner_that_falls_behind_gets_no_vote() {
    let mut group = Group::new(1);
    let joined = join(&mut group, true);
    let place = start(&mut group, joined.clone());
    // Every write on the learner's disk takes longer than an election timeout, and there is always
    // another one pending.
    group.members[place].slow_disk = true;
    for round in 0..20 {
        group.propose(0, &[&format!("{round}")]);
        group.tick(12);
        assert!(is_learner(&group, joined.raft_id), "round {round}");
        group.members[place].finish_writes(1);
        group.propose(0, &["more"]);
    }
    assert_eq!(group.members[0].recorder.entries().len(), 40, "the group does not wait for it");
    group.members[place].slow_disk = false;
    group.members[place].finish_all_writes();
    group.tick(5);
    assert!(!is_learner(&group, joined.raft_id));
}

#[test]
fn a_learner_neither_campaigns_nor_takes_leadership_over() {
    let mut group = Group::new(1);
    let joined = join(&mut group, true);
    let place = start(&mut group, joined.clone());
    group.members[place].slow_disk = true;
    group.tick(2);
    let answer = group.ask(0, |core, request| core.transfer_to(request, Some(joined.raft_id)));
    let refused = crate::TransferError::BadTarget(joined.raft_id);
    assert_eq!(answer, Answer::Transfer(Err(refused)));
    let term = group.status(0).term;
    group.isolate(0);
    group.tick(100);
    assert_eq!(group.find_leader(), Some(0), "a group of one needs nobody else");
    assert_eq!(group.status(place).term, term);
}

#[test]
fn a_learner_survives_restarts_and_a_snapshot() {
    let mut group =
        Group::with(1, |config| (config.snapshot_entries, config.keep_entries) = (5, 0));
    let joined = join(&mut group, true);
    for round in 0..12 {
        group.propose(0, &[&format!("{round}")]);
    }
    let status = group.status(0);
    assert!(status.first_index > 3, "what added the learner is only in the snapshot: {status:?}");
    group.restart(0, Start::Restart);
    group.tick_until("it leads again", |group| group.find_leader().is_some());
    assert!(is_learner(&group, joined.raft_id));
    let place = start(&mut group, joined.clone());
    group.tick_until("it votes", |group| !is_learner(group, joined.raft_id));
    group.tick(2);
    assert_eq!(group.members[place].recorder.entries().len(), 12, "from the snapshot");
    group.isolate(place);
    group.tick(30);
    assert_eq!(group.find_leader(), None, "now it counts");
}

/// This happens when an older version starts with the new member's state; it must vote at once.
#[test]
fn a_learner_that_joins_as_a_voter_becomes_one() {
    let mut group = Group::new(1);
    let joined = join(&mut group, true);
    assert!(is_learner(&group, joined.raft_id));
    assert_eq!(join(&mut group, false).raft_id, joined.raft_id);
    assert!(group.status(0).members.is_voter(joined.raft_id));
}

/// The quorum is lost, and the only surviving member had no vote yet.
#[test]
fn a_learner_can_go_on_alone() {
    let member =
        |id: u64| Member { raft_id: RaftId(id), node_id: format!("n{id}"), addr: ADDR.into() };
    let entry = |(index, kind, data)| Entry { index, term: 1, kind, data };
    let entries = [
        (1, EntryKind::ConfChange, ConfChange::Add(member(1)).encode(1)),
        (2, EntryKind::ConfChange, ConfChange::AddLearner(member(2)).encode(2)),
        (3, EntryKind::Normal, "kept".into()),
    ];
    let mut store = MemStore::default();
    store.create(&Identity { own: member(2), peers: vec![member(1)] }).unwrap();
    let hard_state = Some(HardState { term: 1, vote: None, commit: 1 });
    let entries = entries.map(entry).to_vec();
    store.append(&Batch { snapshot: None, hard_state, entries }).unwrap();

    let start = Start::ForceNewCluster { addr: ADDR.into() };
    let mut group = Group::default();
    let config = Config::new(Timing::fast(), 3);
    group.members.push(GroupMember::start(config, start, store).unwrap());
    group.tick_until("it leads", |group| group.find_leader().is_some());
    let members = group.status(0).members;
    assert_eq!((members.len(), members.is_voter(RaftId(2))), (1, true));
    assert_eq!(group.members[0].recorder.entries(), ["kept"]);
}

#[test]
fn a_learner_that_answers_but_never_catches_up_is_removed_after_ten_minutes() {
    let mut group = Group::new(1);
    let joined = join(&mut group, true);
    start(&mut group, joined.clone());
    let removed_after = (0..6_100).find(|_| {
        for place in 0..2 {
            group.members[place].core.tick();
            group.pump(place);
            group.wire.retain(|(_, envelope)| envelope.message.r#type() != MessageType::MsgApp);
            deliver_all(&mut group);
        }
        group.members[0].core.membership().is_removed(joined.raft_id)
    });
    assert!(removed_after > Some(5_900), "{removed_after:?} ticks");
}

#[test]
fn a_learner_gets_no_vote_while_it_or_the_quorum_is_unreachable() {
    for (unreachable, gets_vote) in [(&[1][..], true), (&[1, 2], false), (&[3], false)] {
        let mut group = Group::new(3);
        let joined = join(&mut group, true);
        let place = start(&mut group, joined);
        group.members[place].slow_disk = true;
        let last = group.status(0).last_index;
        let has_log = (0..5).any(|_| {
            group.members[place].finish_all_writes();
            group.tick(1);
            group.status(place).last_index == last
        });
        assert!(has_log);
        // The leader receives the learner's acknowledgement and the unreachability reports before
        // its next decision.
        group.members[place].finish_all_writes();
        group.pump(place);
        deliver_all(&mut group);
        for &other in unreachable {
            let raft_id = group.id(other);
            group.members[0].core.report_unreachable(raft_id);
        }
        group.pump(0);
        assert_eq!(group.status(0).last_index > last, gets_vote, "{unreachable:?}");
    }
}

#[test]
fn learners_count_towards_the_limit_of_members() {
    let mut group = Group::new(1);
    let refusal = (2..=65).find_map(|size| {
        let name = format!("n{size}");
        match group.ask(0, |core, request| core.join_as_learner(request, name, ADDR.into())) {
            Answer::Join(Err(error)) => Some((size, error)),
            _ => None,
        }
    });
    assert_eq!(refusal, Some((65, crate::MembershipError::Full(64))));
}

#[test]
fn a_learner_that_repeats_its_join_gets_no_vote_by_that() {
    let mut group = Group::new(1);
    join(&mut group, true);
    let again = join(&mut group, true);
    assert!(is_learner(&group, again.raft_id));
}

#[test]
fn a_promoted_learner_is_not_removed_at_the_catch_up_deadline() {
    let mut group = Group::new(1);
    let joined = join(&mut group, true);
    start(&mut group, joined.clone());
    group.tick(6_100);
    assert!(group.status(0).members.is_voter(joined.raft_id));
}

#[test]
fn a_learner_gets_no_vote_during_another_change() {
    let mut group = Group::new(1);
    let joined = join(&mut group, true);
    super::members::join_without_health_check(&mut group);
    start(&mut group, joined.clone());
    group.tick(20);
    assert!(is_learner(&group, joined.raft_id));
}

/// After each restart, the leader draws the same random numbers.
#[test]
fn a_joiner_never_gets_the_id_of_a_present_or_former_member() {
    for is_removed in [false, true] {
        let mut group = Group::new(1);
        let [first, second] = ["first", "second"].map(|name| {
            group.restart(0, Start::Restart);
            group.tick_until("it leads again", |group| group.find_leader().is_some());
            let answer = group
                .ask(0, |core, request| core.join_as_learner(request, name.into(), ADDR.into()));
            let Answer::Join(Ok(Joined { raft_id, .. })) = answer else { panic!("{answer:?}") };
            if is_removed {
                group.ask(0, |core, request| core.remove(request, raft_id));
            }
            raft_id
        });
        assert_ne!(first, second);
    }
}

#[test]
fn a_change_in_the_log_times_out_but_still_takes_effect() {
    let mut group = Group::new(3);
    let request =
        group.request(0, |core, request| core.join_as_learner(request, "new".into(), ADDR.into()));
    for _ in 0..110 {
        for place in 0..3 {
            group.members[place].core.tick();
            group.pump(place);
            group.wire.retain(|(_, envelope)| envelope.message.r#type() != MessageType::MsgApp);
            deliver_all(&mut group);
        }
    }
    group.tick_until("it is added", |group| group.status(0).members.len() == 4);
    let timed_out = Answer::Join(Err(crate::MembershipError::TimedOut));
    assert_eq!(group.members[0].answers[&request], timed_out);
}

#[test]
fn a_joiner_that_does_not_know_its_leader_asks_the_others_once_in_an_election_timeout() {
    for (knows_leader, expected) in [(true, 0), (false, 2)] {
        let mut group = Group::new(3);
        let mut joined = join(&mut group, true);
        joined.members.retain(|member| knows_leader || member.raft_id != group.id(0));
        let joiner = start(&mut group, joined);
        let mut requests = 0;
        for _ in 0..15 {
            for place in 0..=joiner {
                group.members[place].core.tick();
                group.pump(place);
                group.wire.retain(|(_, envelope)| {
                    let kind = envelope.message.r#type();
                    requests += usize::from(kind == MessageType::MsgPreVote);
                    matches!(kind, MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResp)
                });
                deliver_all(&mut group);
            }
        }
        assert_eq!(requests, expected);
    }
}
