//! New members that get their vote when they have caught up.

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

/// The joiner's process starts.
fn start(group: &mut Group, joined: Joined) -> usize {
    let own = Member { raft_id: joined.raft_id, node_id: "new".into(), addr: ADDR.into() };
    let start = Start::Join { own, members: joined.members };
    let config = Config { seed: 99, ..group.members[0].config.clone() };
    group.members.push(GroupMember::start(config, start, MemStore::default()).unwrap());
    group.members.len() - 1
}

fn is_learner(group: &Group, raft_id: RaftId) -> bool {
    group.status(group.leader()).members.is_learner(raft_id)
}

#[test]
fn a_joiner_that_never_comes_costs_a_group_of_one_or_two_nothing() {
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

        // Its next attempt gets the same id, and everybody sees it vote within a few heartbeats.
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
    // Every write on its disk takes longer than an election timeout, and there is always one more
    // to make.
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

/// As when an older program starts with the new member's state, which must vote at once.
#[test]
fn a_learner_that_joins_as_a_voter_becomes_one() {
    let mut group = Group::new(1);
    let joined = join(&mut group, true);
    assert!(is_learner(&group, joined.raft_id));
    assert_eq!(join(&mut group, false).raft_id, joined.raft_id);
    assert!(group.status(0).members.is_voter(joined.raft_id));
}

/// "Quorum lost": the only member that is left had no vote yet.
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
