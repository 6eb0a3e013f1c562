//! A group in which nothing is written sends few heartbeats, and still notices each failure.

use skep_proto::raftpb::MessageType;

use crate::{MembershipError, Role, core::Answer, testing::Group};

/// Creates a group of three that has been idle for a minute, and has just had a heartbeat.
fn quiet_group() -> Group {
    let mut group = Group::new(3);
    group.propose(0, &["before"]);
    group.tick(600);
    group.tick_until("a pause begins", |group| group.members[0].core.paused_ticks() == 9);
    group
}

/// Runs the group, and counts the heartbeats to member 1. `edit` may change `reject_hint`, the
/// field that pauses use, in each response of member 2.
fn heartbeats(group: &mut Group, ticks: usize, edit: impl Fn(&mut Option<u64>)) -> usize {
    let mut count = 0;
    for _ in 0..ticks {
        group.members.iter_mut().for_each(|member| member.core.tick());
        while (0..group.members.len()).filter(|place| group.pump(*place)).count() > 0 {
            while let Some((from, mut envelope)) = group.wire.pop_front() {
                match envelope.message.r#type() {
                    MessageType::MsgHeartbeat if envelope.to.raft_id == group.id(1) => count += 1,
                    MessageType::MsgHeartbeatResp if from == 2 => {
                        edit(&mut envelope.message.reject_hint);
                    }
                    _ => {}
                }
                group.deliver(from, envelope);
            }
        }
    }
    count
}

#[test]
fn an_idle_group_sends_a_tenth_of_the_heartbeats_and_suspects_nobody() {
    let mut group = quiet_group();
    let term = group.status(0).term;
    assert_eq!(heartbeats(&mut group, 10_000, |_| {}), 1_000);
    assert_eq!(group.leader_checks, []);
    assert_eq!((group.status(0).term, group.status(0).tolerated_failures()), (term, Some(1)));
}

#[test]
fn a_write_or_a_read_does_not_wait_for_the_pause() {
    let mut group = quiet_group();
    let read = group.request(1, |core, request| core.read(request));
    group.run();
    assert!(matches!(group.members[1].answers[&read], Answer::Read(Ok(_))));
    group.propose(0, &["after"]);
    assert_eq!(group.members[1].recorder.entries(), ["before", "after"]);
    assert_eq!(heartbeats(&mut group, 30, |_| {}), 30);
}

#[test]
fn a_member_of_an_earlier_release_keeps_the_group_awake() {
    let mut group = quiet_group();
    heartbeats(&mut group, 10, |hint| *hint = Some(0));
    assert_eq!(heartbeats(&mut group, 600, |hint| *hint = Some(0)), 600);
}

#[test]
fn a_killed_leader_is_replaced_at_once_although_its_check_takes_some_ticks() {
    let mut group = quiet_group();
    group.kill(0);
    group.tick(2);
    group.answer_leader_checks(true);
    group.run();
    assert_ne!(group.leader(), 0);
}

#[test]
fn a_member_that_wrongly_gives_up_the_leader_hears_from_it_within_a_few_ticks() {
    for place in [1, 2] {
        let mut group = quiet_group();
        let (leader, term) = (group.id(0), group.status(0).term);
        group.members[place].core.report_disconnected(leader);
        group.run();
        group.answer_leader_checks(true);
        group.tick(4);
        assert_eq!((group.status(place).leader, group.status(0).term), (Some(leader), term));
    }
}

#[test]
fn a_leader_that_is_cut_off_is_noticed_one_pause_later() {
    let mut group = quiet_group();
    group.isolate(0);
    group.tick(12);
    assert_eq!(group.leader_checks, []);
    group.tick(1);
    assert_eq!(group.leader_checks.len(), 2);
    group.answer_leader_checks(true);
    group.run();
    assert_ne!(group.leader(), 0);
    group.tick(20);
    assert_ne!(group.status(0).role, Role::Leader);
}

#[test]
fn a_follower_that_is_cut_off_is_noticed_one_pause_later() {
    let mut group = quiet_group();
    group.isolate(2);
    group.tick(21);
    assert_eq!(group.status(0).tolerated_failures(), Some(0));
}

#[test]
fn a_hung_disk_shows_within_five_minutes() {
    let mut group = quiet_group();
    group.members[2].slow_disk = true;
    group.tick(2_000);
    assert_eq!(group.members[2].writes.len(), 0, "a quiet member writes nothing");
    group.tick(1_030);
    assert_eq!(group.status(0).tolerated_failures(), Some(0));
}

#[test]
fn a_check_finds_a_hung_disk_at_once() {
    for is_hung in [false, true] {
        let mut group = quiet_group();
        group.members[2].slow_disk = is_hung;
        group.members[0].core.check_disks();
        group.run();
        assert_eq!(group.members[0].core.has_unchecked_disks(), is_hung);
        group.tick(11);
        assert!(!group.members[0].core.has_unchecked_disks());
        assert_eq!(group.status(0).tolerated_failures(), Some(usize::from(!is_hung)));
    }
}

#[test]
fn a_removal_that_needs_a_hung_disk_is_refused() {
    for hung in [0, 2] {
        let mut group = quiet_group();
        group.members[hung].slow_disk = true;
        let healthy = group.id(1);
        let answer = group.ask(0, |core, request| core.remove(request, healthy));
        assert!(
            matches!(
                answer,
                Answer::Remove(
                    Err(MembershipError::QuorumLoss { .. } | MembershipError::NotLeader)
                )
            ),
            "{answer:?}"
        );
    }
}
