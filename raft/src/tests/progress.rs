//! The leader counts only on members that store its entries.

use skep_proto::raftpb::{Message, MessageType};

use crate::{
    MembershipError,
    core::Answer,
    message_check::{MessageVerdict, check},
    testing::Group,
};

#[test]
fn a_delivered_message_does_not_prove_that_a_member_is_alive() {
    let mut group = Group::new(3);
    let dead = group.id(2);
    group.isolate(2);
    for _ in 0..15 {
        // Another member has its address now.
        group.members[0].core.report_reachable(dead);
        group.tick(1);
    }
    assert_eq!(group.status(0).tolerated_failures(), Some(0));
    assert!(!group.status(0).reachable(dead));
}

#[test]
fn a_hung_disk_shows_in_an_idle_group_that_cannot_be_quiet() {
    let mut group = Group::with(3, |config| config.timing.pre_vote = false);
    group.tick(2);
    group.members[2].slow_disk = true;
    group.tick(120);
    assert_eq!(group.status(0).tolerated_failures(), Some(0));
    group.members[2].slow_disk = false;
    group.members[2].finish_all_writes();
    group.tick(2);
    assert_eq!(group.status(0).tolerated_failures(), Some(1));
}

#[test]
fn a_removal_that_needs_a_hung_disk_is_refused_although_the_disk_has_just_hung() {
    let mut group = Group::new(3);
    group.members[2].slow_disk = true;
    group.propose(0, &["demote"]);
    let healthy = group.id(1);
    let request = group.request(0, |core, request| core.remove(request, healthy));
    group.tick(15);
    let answer = &group.members[0].answers[&request];
    assert!(
        matches!(answer, Answer::Remove(Err(MembershipError::QuorumLoss { .. }))),
        "{answer:?}"
    );
    group.propose(0, &["next"]);
    assert_eq!(group.members[0].recorder.entries(), ["demote", "next"]);
}

#[test]
fn a_member_that_answers_but_gets_no_entries_is_stalled() {
    let mut group = Group::new(3);
    group.tick(2);
    let (leader, stalled) = (group.id(0), group.id(2));
    group.isolate(2);
    group.propose(0, &["a"]);
    let term = group.status(0).term;
    for _ in 0..50 {
        let mut answer = Message::default();
        answer.set_type(MessageType::MsgHeartbeatResp);
        (answer.from, answer.to, answer.term) = (Some(stalled.0), Some(leader.0), Some(term));
        let Ok(MessageVerdict::Take(answer)) = check(answer, leader) else { panic!("it is valid") };
        group.members[0].core.step(answer);
        group.tick(1);
    }
    let status = group.status(0);
    let peer = status.peers.iter().find(|peer| peer.raft_id == stalled).unwrap();
    assert!(peer.is_stalled && !peer.reachable && peer.silent_for.as_secs() >= 1, "{peer:?}");
    group.heal();
    group.tick(5);
    assert_eq!(group.status(0).tolerated_failures(), Some(1));
}
