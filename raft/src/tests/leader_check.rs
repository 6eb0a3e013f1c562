//! Followers that notice that their leader is gone.

use crate::{Role, testing::Group};

/// Creates a group of this size whose members follow the first one.
fn group(size: usize) -> Group {
    let mut group = Group::new(size);
    group.propose(0, &["before"]);
    group.tick(2);
    group
}

/// Counts the members that still know a leader.
fn followers(group: &Group) -> usize {
    let all = 0..group.members.len();
    all.filter(|place| group.status(*place).leader.is_some()).count()
}

#[test]
fn a_killed_leader_is_replaced_without_a_tick() {
    let mut group = group(3);
    group.kill(0);
    group.run();
    assert_eq!(group.leader_checks.len(), 2);
    group.answer_leader_checks(true);
    group.run();
    let leader = group.leader();
    assert_ne!(leader, 0);
    group.propose(leader, &["after"]);
    assert_eq!(group.members[leader].recorder.entries(), ["before", "after"]);
}

#[test]
fn the_first_follower_to_notice_wins_when_the_other_notices() {
    for first in [0, 1] {
        let mut group = group(3);
        group.kill(0);
        group.run();
        let mut checks = std::mem::take(&mut group.leader_checks);
        let (place, leader) = checks.remove(first);
        group.members[place].core.leader_checked(leader, true);
        group.run();
        // This member may wait two ticks, to let the other one campaign first.
        group.tick(2);
        assert_eq!(group.status(place).role, Role::PreCandidate);
        let (other, _) = checks[0];
        group.members[other].core.leader_checked(leader, true);
        group.run();
        assert_eq!(group.leader(), place);
    }
}

#[test]
fn the_member_with_the_longer_log_takes_over_at_once() {
    for longer in [1, 2] {
        let mut group = group(3);
        group.isolate(3 - longer);
        group.propose(0, &["more"]);
        group.heal();
        group.kill(0);
        group.run();
        group.answer_leader_checks(true);
        group.run();
        assert_eq!(group.leader(), longer);
    }
}

#[test]
fn larger_groups_elect_a_leader_within_a_few_ticks() {
    for size in [4, 5, 7] {
        let mut group = group(size);
        let term = group.status(0).term;
        group.kill(0);
        group.run();
        group.answer_leader_checks(true);
        group.run();
        group.tick(3);
        assert_ne!(group.leader(), 0);
        assert_eq!(group.status(group.leader()).term, term + 1, "one election");
    }
}

#[test]
fn a_closed_connection_to_a_leader_that_is_there_changes_nothing() {
    let mut group = group(3);
    let before = group.status(1);
    let leader = group.id(0);
    for _ in 0..50 {
        group.members[1].core.report_disconnected(leader);
        group.run();
        group.answer_leader_checks(false);
        group.tick(1);
        assert_eq!(followers(&group), 3);
    }
    assert_eq!(group.status(1).term, before.term);
}

#[test]
fn followers_that_hear_from_the_leader_do_not_elect_another() {
    let mut group = group(3);
    let term = group.status(0).term;
    let leader = group.id(0);
    for _ in 0..50 {
        group.propose(0, &["keeps the group awake"]);
        // The leader refuses this member's connections only.
        group.members[1].core.report_disconnected(leader);
        group.run();
        group.answer_leader_checks(true);
        group.run();
        group.tick(1);
        assert_eq!((group.leader(), followers(&group)), (0, 3));
    }
    assert_eq!(group.status(0).term, term);
}

#[test]
fn a_silent_leader_is_checked_after_three_heartbeats() {
    let mut group = group(3);
    group.isolate(0);
    group.tick(2);
    assert_eq!(group.leader_checks, []);
    group.tick(1);
    assert_eq!(group.leader_checks.len(), 2);
    group.tick(3);
    assert_eq!(group.leader_checks.len(), 2, "one check at a time");
    group.answer_leader_checks(true);
    group.run();
    assert_ne!(group.leader(), 0);
}

#[test]
fn a_leader_that_was_heard_during_its_check_stays() {
    let mut group = group(3);
    group.isolate(0);
    group.tick(4);
    group.heal();
    group.tick(2);
    group.answer_leader_checks(true);
    group.run();
    assert_eq!((group.leader(), followers(&group)), (0, 3));
}

#[test]
fn a_member_with_late_ticks_does_not_check_the_leader() {
    let mut group = group(3);
    group.isolate(0);
    for _ in 0..4 {
        group.tick(2);
        group.members[1].core.tick_is_late();
    }
    assert!(group.leader_checks.iter().all(|(place, _)| *place != 1));
}

#[test]
fn without_pre_votes_there_are_no_checks() {
    let mut group = Group::with(3, |config| config.timing.pre_vote = false);
    group.tick(2);
    group.kill(0);
    group.tick(6);
    assert_eq!(group.leader_checks, []);
}
