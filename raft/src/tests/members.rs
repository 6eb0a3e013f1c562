//! Tests of joins, removals and address changes.

use crate::{
    Joined, Member, MembershipError, ProbeError, RaftId, Start, StopReason,
    core::{Answer, RequestId},
    testing::{Group, GroupMember, MemStore},
};

fn join(
    group: &mut Group,
    place: usize,
    node_id: &str,
    addr: &str,
) -> Result<Joined, MembershipError> {
    let (node_id, addr) = (node_id.to_owned(), addr.to_owned());
    match group.ask(place, |core, request| core.join(request, node_id, addr)) {
        Answer::Join(outcome) => outcome,
        other => panic!("{other:?}"),
    }
}

fn remove(group: &mut Group, place: usize, raft_id: RaftId) -> Result<(), MembershipError> {
    match group.ask(place, |core, request| core.remove(request, raft_id)) {
        Answer::Remove(outcome) => outcome,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_joiner_learns_of_everybody_from_the_log() {
    let group = Group::new(3);
    let members = group.status(0).members;
    assert_eq!(members.len(), 3);
    for place in 0..3 {
        assert_eq!(group.status(place).members, members);
        assert!(group.id(place).0 > 0 && group.id(place).0 < 1 << 63);
    }
}

#[test]
fn the_same_node_gets_its_id_again_and_may_move() {
    let mut group = Group::new(3);
    let id = group.id(1);
    let last = group.status(0).last_index;
    assert_eq!(join(&mut group, 0, "node1", "10.0.0.1:2377").unwrap().raft_id, id);
    assert_eq!(group.status(0).last_index, last, "nothing had to change");
    let joined = join(&mut group, 0, "node1", "10.9.9.9:2377").unwrap();
    assert_eq!((joined.raft_id, joined.members.len()), (id, 3));
    group.tick(2);
    for place in 0..3 {
        assert_eq!(group.status(place).members.get(id).unwrap().addr, "10.9.9.9:2377");
        let voters = group.members[place].core.status().members.len();
        assert_eq!(voters, 3, "an address change leaves the voters alone");
    }
    group.isolate(2);
    group.propose(0, &["with two of three"]);
    assert_eq!(group.members[0].recorder.entries(), ["with two of three"]);
}

#[test]
fn an_unreachable_joiner_is_refused_without_a_log_entry() {
    let mut group = Group::new(1);
    group.unhealthy.insert("nowhere:1".to_owned());
    let last = group.status(0).last_index;
    let source = ProbeError("connection refused".to_owned());
    let error = MembershipError::Unhealthy { addr: "nowhere:1".to_owned(), source };
    assert_eq!(join(&mut group, 0, "node1", "nowhere:1"), Err(error));
    assert_eq!(group.status(0).last_index, last);
}

#[test]
fn a_join_that_may_lose_the_quorum_is_refused_before_anything_changes() {
    let mut group = Group::new(3);
    let (second, third) = (group.id(1), group.id(2));
    group.isolate(1);
    group.isolate(2);
    // The leader does not know yet that it has lost its quorum, only that messages do not arrive.
    group.members[0].core.report_unreachable(second);
    group.members[0].core.report_unreachable(third);
    let last = group.status(0).last_index;
    let error = MembershipError::JoinQuorumLoss { reachable: 2, members: 4, needed: 3 };
    assert_eq!(join(&mut group, 0, "node3", "10.0.0.3:2377"), Err(error.clone()));
    assert_eq!(group.status(0).last_index, last, "nothing was proposed");
    let text = error.to_string();
    assert!(text.contains("2 of its 4 managers") && text.contains("3 are needed"), "{text}");
    // With one follower back, three of four members are reachable, which is a quorum.
    group.heal();
    group.isolate(2);
    group.tick(2);
    join(&mut group, 0, "node3", "10.0.0.3:2377").unwrap();
}

#[test]
fn only_the_leader_changes_the_membership() {
    let mut group = Group::new(3);
    let id = group.id(2);
    assert_eq!(join(&mut group, 1, "x", "x:1"), Err(MembershipError::NotLeader));
    assert_eq!(remove(&mut group, 1, id), Err(MembershipError::NotLeader));
}

#[test]
fn changes_wait_for_their_turn() {
    let mut group = Group::new(1);
    let requests: Vec<_> = (1..4)
        .map(|n| {
            group.request(0, |core, request| core.join(request, format!("n{n}"), format!("n{n}:1")))
        })
        .collect();
    group.run();
    // The first is admitted. The second join cannot commit until the first new member runs.
    let first = group.members[0].answers.remove(&requests[0]).unwrap();
    assert!(matches!(first, Answer::Join(Ok(_))), "{first:?}");
    assert!(!group.members[0].answers.contains_key(&requests[1]));
    assert_eq!(group.status(0).members.len(), 2);
    // The new member never starts, so the group of two loses its quorum, and then its leader.
    group.tick(200);
    for request in &requests[1..] {
        let answer = group.members[0].answers.remove(request).unwrap();
        assert!(matches!(answer, Answer::Join(Err(_))), "{answer:?}");
    }
}

#[test]
fn too_many_changes_at_once_are_refused() {
    let mut group = Group::new(1);
    let requests: Vec<_> = (0..40)
        .map(|n| {
            group.request(0, |core, request| core.join(request, format!("n{n}"), format!("n{n}:1")))
        })
        .collect();
    group.run();
    let refused = requests.iter().filter(|request| {
        let answer = group.members[0].answers.get(request);
        answer == Some(&Answer::Join(Err(MembershipError::ChangeInProgress)))
    });
    assert_eq!(refused.count(), 24, "16 wait, the rest is told at once");
}

#[test]
fn a_removed_member_is_gone_for_ever() {
    let mut group = Group::new(3);
    let id = group.id(2);
    remove(&mut group, 0, id).unwrap();
    group.tick(2);
    assert!(matches!(group.members[2].ended, Some(StopReason::Removed)));
    for place in 0..2 {
        assert_eq!(group.status(place).members.len(), 2);
        assert!(group.status(place).members.is_removed(id));
    }
    assert_eq!(remove(&mut group, 0, id), Err(MembershipError::Unknown(id)));
    // The node may come back, under another id.
    let again = join(&mut group, 0, "node2", "10.0.0.2:2377").unwrap();
    assert_ne!(again.raft_id, id);
}

#[test]
fn a_removal_that_may_lose_the_quorum_is_refused_with_the_numbers() {
    let mut group = Group::new(3);
    group.isolate(2);
    group.tick(15);
    let id = group.id(1);
    let error = MembershipError::QuorumLoss { reachable: 1, remaining: 2, needed: 2 };
    assert_eq!(remove(&mut group, 0, id), Err(error.clone()));
    assert!(error.to_string().starts_with(
        "raft: member cannot be removed, because removing it may result in loss of quorum"
    ));
    // The unreachable member can be removed.
    let id = group.id(2);
    remove(&mut group, 0, id).unwrap();
    // The last member can never be removed.
    let id = group.id(1);
    remove(&mut group, 0, id).unwrap();
    let own = group.id(0);
    let error = MembershipError::QuorumLoss { reachable: 0, remaining: 0, needed: 1 };
    assert_eq!(remove(&mut group, 0, own), Err(error));
}

#[test]
fn when_the_leader_is_removed_the_others_elect_at_once() {
    let mut group = Group::new(3);
    let id = group.id(0);
    remove(&mut group, 0, id).unwrap();
    assert!(matches!(group.members[0].ended, Some(StopReason::Removed)));
    group.tick(1);
    assert!(group.find_leader().is_some(), "without waiting for a silence");
}

#[test]
fn a_removed_member_that_restarts_knows_that_it_was_removed() {
    let mut group = Group::new(3);
    let id = group.id(2);
    remove(&mut group, 0, id).unwrap();
    let store = group.members[2].store.clone();
    let config = group.members[2].config.clone();
    let mut back = GroupMember::start(config, Start::Restart, store).unwrap();
    let events = back.core.ready().events;
    let removed = |event: &_| matches!(event, crate::core::Event::Ended(StopReason::Removed));
    assert!(events.iter().any(removed), "it knows without asking anybody");
}

/// The others can learn the new address only from the moved member itself, because there is no
/// leader to log it.
#[test]
fn a_member_that_has_moved_can_still_be_elected_and_elect_others() {
    let mut group = Group::new(3);
    group.propose(0, &["before"]);
    group.tick(2);
    // The leader is gone for long, and one of the two that are left comes back at another address.
    group.isolate(0);
    let addr = "10.9.9.9:2377".to_owned();
    group.moved.insert(2, addr.clone());
    group.members[2].config.addr = Some(addr.clone());
    group.restart(2, Start::Restart);
    group.tick_until("the two elect a leader", |group| {
        (1..3).any(|place| group.members[place].core.epoch().is_some())
    });
    let leader = if group.members[1].core.epoch().is_some() { 1 } else { 2 };
    group.propose(leader, &["after"]);
    group.tick(2);
    assert_eq!(group.members[2].recorder.entries(), ["before", "after"]);
    // With a leader, the member can record its address in the membership.
    join(&mut group, leader, "node2", &addr).unwrap();
    let id = group.id(2);
    assert_eq!(group.status(1).members.get(id).unwrap().addr, addr);
}

/// No peer that the member knows can tell it the leader's address.
#[test]
fn a_member_catches_up_after_all_others_were_replaced_in_its_absence() {
    let mut group = Group::new(3);
    group.cut.extend((0..5).flat_map(|other| [(2, other), (other, 2)]));
    group.tick(15);
    for place in [3, 4] {
        group.grow(&|config| config.addr = Some(format!("10.0.0.{place}:2377")));
        // Messages without its address are lost.
        group.moved.insert(place, format!("10.0.0.{place}:2377"));
    }
    for id in [group.id(1), group.id(0)] {
        remove(&mut group, 0, id).unwrap();
    }
    group.tick_until("a new member leads", |group| group.find_leader().is_some());
    group.propose(group.leader(), &["after"]);
    group.heal();
    group.tick_until("it catches up", |group| group.members[2].recorder.entries() == ["after"]);
}

/// After a restart, a member may not know that an address change was committed, so its membership
/// lacks the new address. Its log still has it.
#[test]
fn members_find_each_other_by_an_address_that_is_only_in_the_log() {
    let mut group = Group::new(3);
    let id = group.id(1);
    // The leader admits a member at its new address and is gone before anybody else hears that this
    // was committed.
    group.request(0, |core, request| core.join(request, "node1".into(), "10.9.9.9:1".into()));
    group.pump(0);
    while group.status(2).last_index < group.status(0).last_index {
        let (from, envelope) = group.wire.pop_front().expect("an append to everybody");
        group.deliver(from, envelope);
        group.pump(2);
    }
    group.wire.clear();
    group.isolate(0);
    assert_ne!(group.status(2).members.get(id).unwrap().addr, "10.9.9.9:1");
    // Both followers restart at new addresses, which the other's membership does not have.
    for (place, addr) in [(1, "10.9.9.9:1"), (2, "10.9.9.9:2")] {
        group.moved.insert(place, addr.to_owned());
        group.members[place].config.addr = Some(addr.to_owned());
    }
    for place in 1..3 {
        group.restart_quietly(place, Start::Restart);
    }
    group.tick_until("the two elect a leader", |group| {
        (1..3).any(|place| group.members[place].core.epoch().is_some())
    });
}

/// The joiner has no log, so it does not count itself as a voter and cannot campaign. Nobody sends
/// it anything either.
#[test]
fn a_joiner_that_was_removed_before_it_had_the_log_learns_of_it() {
    let mut group = Group::new(3);
    let joined = join(&mut group, 0, "node3", "10.0.0.3:2377").unwrap();
    remove(&mut group, 0, joined.raft_id).unwrap();
    let own = Member {
        raft_id: joined.raft_id,
        node_id: "node3".to_owned(),
        addr: "10.0.0.3:2377".to_owned(),
    };
    let start = Start::Join { own, members: joined.members };
    let config = group.members[0].config.clone();
    group.members.push(GroupMember::start(config, start, MemStore::default()).unwrap());
    group.tick_until("it knows", |group| {
        matches!(group.members[3].ended, Some(StopReason::Removed))
    });
}

#[test]
fn founding_and_joining_need_an_empty_log() {
    let group = Group::new(1);
    let store = group.members[0].store.clone();
    let config = group.members[0].config.clone();
    let own = Member { raft_id: RaftId(9), node_id: "n".into(), addr: "n:1".into() };
    for start in [
        Start::Bootstrap { node_id: "n".into(), addr: "n:1".into() },
        Start::Join { own, members: vec![] },
    ] {
        let outcome = GroupMember::start(config.clone(), start, store.clone());
        assert!(matches!(outcome.err(), Some(crate::StartError::NotEmpty { .. })));
    }
    let outcome = GroupMember::start(config, Start::Restart, MemStore::default());
    assert!(matches!(outcome.err(), Some(crate::StartError::Empty)));
}

#[test]
fn a_joiner_with_an_overlong_name_or_address_is_refused() {
    for (name, addr, is_admitted) in [(512, 512, true), (513, 1, false), (1, 513, false)] {
        let joined = join(&mut Group::new(1), 0, &"n".repeat(name), &"a".repeat(addr));
        assert_eq!(joined.is_ok(), is_admitted, "{name} and {addr} bytes");
    }
}

/// Requests a join, and drops the leader's request for the health check.
pub fn join_without_health_check(group: &mut Group) -> u64 {
    let request = group.request(0, |core, request| core.join(request, "n".into(), "n:1".into()));
    let events = group.members[0].core.ready().events;
    assert!(events.iter().any(|event| matches!(event, crate::core::Event::Probe { .. })));
    request
}

#[test]
fn a_health_check_that_has_timed_out_admits_nobody() {
    let mut group = Group::new(1);
    let first = join_without_health_check(&mut group);
    group.tick(101);
    assert_eq!(group.members[0].answers[&first], Answer::Join(Err(MembershipError::TimedOut)));
    let second = join_without_health_check(&mut group);
    for (request, members) in [(first, 1), (second, 2)] {
        group.tick(1);
        group.members[0].core.probed(RequestId(request), Ok(()));
        group.run();
        assert_eq!(group.status(0).members.len(), members);
    }
}

#[test]
fn a_change_that_has_waited_too_long_is_not_made() {
    let mut group = Group::new(1);
    join_without_health_check(&mut group);
    assert_eq!(join(&mut group, 0, "next", "next:1"), Err(MembershipError::ChangeInProgress));
    assert_eq!(group.status(0).members.len(), 1);
}

#[test]
fn a_snapshot_does_not_bring_a_removed_member_back() {
    let member = Member { raft_id: RaftId(9), node_id: "n".into(), addr: "n:1".into() };
    assert!(crate::Membership::new([member], [RaftId(9)]).is_empty());
}
