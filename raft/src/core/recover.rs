//! Creates a member from the log store: bootstrap, join, restart, or recovery as the only member.

use bytes::Bytes;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::membership_change::random_raft_id;
use crate::{
    Batch, Config, Entry, EntryKind, HardState, Identity, LogStore, Member, Membership, Recovered,
    RestoreError, Start, StartError, conf_change::ConfChange, log::MemLog, wire,
};

/// A member's state from its log.
pub struct Restored {
    pub(super) identity: Identity,
    pub(super) log: MemLog,
    pub(super) membership: Membership,
    pub(super) snapshot_bytes: u64,
}

/// Prepares the log store for a start, and restores the state machine from the snapshot. Blocks.
///
/// `restore` is the state machine's restore function; it is called at most once.
pub fn prepare(
    config: &Config,
    start: Start,
    store: &mut dyn LogStore,
    restore: impl FnOnce(u64, Bytes) -> Result<Membership, RestoreError>,
) -> Result<Restored, StartError> {
    let recovered = store.load()?;
    let (mut recovered, anew) = match (recovered, start) {
        (Some(found), Start::Bootstrap { .. } | Start::Join { .. }) => {
            return Err(StartError::NotEmpty { raft_id: found.identity.own.raft_id });
        }
        (None, Start::Restart | Start::ForceNewCluster { .. }) => return Err(StartError::Empty),
        (None, Start::Bootstrap { node_id, addr }) => (found(config, node_id, addr, store)?, None),
        (None, Start::Join { own, members }) => {
            let identity = Identity { own, peers: members };
            store.create(&identity)?;
            let hard_state = HardState::default();
            (Recovered { identity, hard_state, snapshot: None, entries: Vec::new() }, None)
        }
        (Some(found), Start::Restart) => (found, None),
        (Some(found), Start::ForceNewCluster { addr }) => (found, Some(addr)),
    };

    let membership = match &recovered.snapshot {
        Some(snapshot) => restore(snapshot.meta.index, snapshot.data.clone())?,
        None => Membership::default(),
    };

    if let Some(addr) = anew {
        start_alone(config, &mut recovered, &membership, addr, store)?;
    }
    finish(recovered, membership)
}

/// Bootstraps a group of one. The log starts with the entry that adds this member, already
/// committed, so that later members learn of the first one from the log.
fn found(
    config: &Config,
    node_id: String,
    addr: String,
    store: &mut dyn LogStore,
) -> Result<Recovered, StartError> {
    let mut rng = StdRng::seed_from_u64(config.seed);
    let own = Member { raft_id: random_raft_id(&mut rng), node_id, addr };
    let identity = Identity { own: own.clone(), peers: Vec::new() };
    let data = ConfChange::Add(own).encode(rng.random());
    let entries = vec![Entry { index: 1, term: 1, kind: EntryKind::ConfChange, data }];
    let hard_state = HardState { term: 1, vote: None, commit: 1 };
    store.create(&identity)?;
    store.append(&Batch {
        snapshot: None,
        hard_state: Some(hard_state),
        entries: entries.clone(),
    })?;
    Ok(Recovered { identity, hard_state, snapshot: None, entries })
}

/// Recovers from a permanent loss of quorum by making this member the only one.
///
/// The whole log counts as committed: the commit index on disk lags, and an acknowledged entry must
/// not be lost. Entries that remove all other members are appended in the current term. One more
/// entry states this member's own address, so that there is at least one even if there is nobody to
/// remove.
///
/// A member that its group has removed gets a new raft id, because removed ids are never reused.
fn start_alone(
    config: &Config,
    recovered: &mut Recovered,
    membership: &Membership,
    addr: String,
    store: &mut dyn LogStore,
) -> Result<(), StartError> {
    let mut rng = StdRng::seed_from_u64(config.seed ^ 1);
    let base = recovered.snapshot.as_ref().map_or(0, |snapshot| snapshot.meta.index);
    let last = recovered.entries.last().map_or(base, |entry| entry.index.max(base));

    // Compute the membership at the end of the log.
    let mut members = membership.clone();
    for entry in recovered.entries.iter().filter(|entry| entry.index > base) {
        if let (EntryKind::ConfChange, Some(change)) = (entry.kind, ConfChange::decode(&entry.data))
        {
            // A change that broke the rules had no effect then and has none now.
            let _ = members.apply(&change);
        }
    }

    let identity = &recovered.identity.own;
    let snapshot_voters =
        recovered.snapshot.as_ref().map_or_else(Vec::new, |snapshot| snapshot.meta.voters.clone());
    // Also look it up by node id: an earlier recovery may have stopped after logging a new raft id,
    // but before storing it as the identity.
    let present = members.get(identity.raft_id).or_else(|| members.by_node(&identity.node_id));
    let raft_id = match present {
        Some(this) => this.raft_id,
        None if members.is_removed(identity.raft_id) => random_raft_id(&mut rng),
        // The entry that added this member comes after the snapshot and has not arrived. Only
        // members get a snapshot.
        None if recovered.snapshot.is_some() => identity.raft_id,
        None => {
            let own = identity.raft_id;
            let what = format!("member {own} is not in its own group, so it cannot continue alone");
            return Err(StartError::Inconsistent(what));
        }
    };

    let own = Member { raft_id, node_id: identity.node_id.clone(), addr };
    let stated = if members.is_voter(raft_id) {
        ConfChange::Update(own.clone())
    } else {
        ConfChange::Add(own.clone())
    };
    let others = members.members().map(|member| member.raft_id).filter(|other| *other != raft_id);
    // Voters in the snapshot's configuration that its membership lacks (they were added right after
    // it).
    let unnamed = snapshot_voters
        .into_iter()
        .filter(|voter| *voter != raft_id && members.get(*voter).is_none());
    let removals = others.chain(unnamed).map(ConfChange::Remove);
    // This member first, because a group is never empty.
    let changes: Vec<_> = std::iter::once(stated).chain(removals).collect();
    let term = recovered.hard_state.term.max(1);
    let entries: Vec<_> = (last + 1..)
        .zip(changes)
        .map(|(index, change)| Entry {
            index,
            term,
            kind: EntryKind::ConfChange,
            data: change.encode(rng.random()),
        })
        .collect();

    if own.raft_id != recovered.identity.own.raft_id {
        recovered.hard_state.vote = None;
    }
    recovered.hard_state.term = term;
    recovered.hard_state.commit = last + entries.len() as u64;
    store.append(&Batch {
        snapshot: None,
        hard_state: Some(recovered.hard_state),
        entries: entries.clone(),
    })?;
    recovered.entries.extend(entries);

    if own.raft_id != recovered.identity.own.raft_id {
        recovered.identity = Identity { own, peers: Vec::new() };
        store.set_identity(&recovered.identity)?;
    }
    Ok(())
}

fn finish(recovered: Recovered, membership: Membership) -> Result<Restored, StartError> {
    let own = recovered.identity.own.raft_id;
    if own.0 == raft::INVALID_ID {
        return Err(StartError::Inconsistent("this member has no raft id".to_owned()));
    }
    if membership.is_removed(own) {
        let what = format!("member {own} was removed from its group");
        return Err(StartError::Inconsistent(what));
    }
    let snapshot_bytes = recovered.snapshot.as_ref().map_or(0, |s| s.data.len() as u64);
    let meta = recovered.snapshot.map(|snapshot| snapshot.meta);
    let hard_state = wire::hard_state_to_raft(&recovered.hard_state);
    let entries = recovered.entries.into_iter().map(wire::entry_to_raft);
    let log = MemLog::new(hard_state, meta, membership.learners(), entries)?;
    Ok(Restored { identity: recovered.identity, log, membership, snapshot_bytes })
}
