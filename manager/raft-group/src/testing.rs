//! A fake [`RaftGroup`] for tests.

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{MemberState, RaftGroup, RaftGroupError};

/// A fake raft group that holds a list of members, and records the requests made to it.
pub struct TestGroup {
    own: u64,
    state: Mutex<State>,
    changed: watch::Sender<u64>,
}

struct State {
    members: BTreeMap<u64, MemberState>,
    leads: bool,
    removable: bool,
    asked: Vec<String>,
    barriers: usize,
    stock: Option<String>,
    silent_for: BTreeMap<u64, Duration>,
}

impl TestGroup {
    /// Creates a group of these nodes, with the raft IDs 1, 2, …. The first is this manager.
    pub fn of(nodes: &[&str]) -> TestGroup {
        let member = |(i, node): (usize, &&str)| {
            let member = MemberState {
                raft_id: i as u64 + 1,
                node_id: (*node).to_owned(),
                addr: format!("{node}:2377"),
                leader: i == 0,
                reachable: true,
                learner: false,
            };
            (member.raft_id, member)
        };
        let members = nodes.iter().enumerate().map(member).collect();
        let state = State {
            members,
            leads: true,
            removable: true,
            asked: Vec::new(),
            barriers: 0,
            stock: None,
            silent_for: BTreeMap::new(),
        };
        TestGroup { own: 1, state: Mutex::new(state), changed: watch::Sender::new(0) }
    }

    /// Adds a member.
    pub fn join(&self, raft_id: u64, node: &str) {
        let addr = format!("{node}:2377");
        let node_id = node.to_owned();
        let member =
            MemberState { raft_id, node_id, addr, leader: false, reachable: true, learner: false };
        self.state.lock().members.insert(raft_id, member);
        self.changed.send_modify(|n| *n += 1);
    }

    /// Sets whether messages to a member get through.
    pub fn set_reachable(&self, raft_id: u64, reachable: bool) {
        if let Some(member) = self.state.lock().members.get_mut(&raft_id) {
            member.reachable = reachable;
        }
        self.changed.send_modify(|n| *n += 1);
    }

    /// Makes a member a learner.
    pub fn set_learner(&self, raft_id: u64) {
        self.state.lock().members.entry(raft_id).and_modify(|member| member.learner = true);
    }

    /// Marks a member as having been unreachable for this long.
    pub fn set_silent_for(&self, raft_id: u64, silent_for: Duration) {
        self.state.lock().silent_for.insert(raft_id, silent_for);
        self.set_reachable(raft_id, false);
    }

    /// Sets whether removals keep the quorum.
    pub fn set_removable(&self, removable: bool) {
        self.state.lock().removable = removable;
        self.changed.send_modify(|n| *n += 1);
    }

    /// Sets the node that is reported as a stock manager, if any.
    pub fn set_stock(&self, node_id: Option<&str>) {
        self.state.lock().stock = node_id.map(str::to_owned);
    }

    /// Sets whether this manager can prove that it leads, which read barriers need.
    pub fn set_leads(&self, leads: bool) {
        self.state.lock().leads = leads;
    }

    /// Returns the requests so far, such as "remove 2" and "transfer".
    pub fn asked(&self) -> Vec<String> {
        self.state.lock().asked.clone()
    }

    /// Returns how many read barriers were requested.
    pub fn barriers(&self) -> usize {
        self.state.lock().barriers
    }
}

#[async_trait]
impl RaftGroup for TestGroup {
    fn own_raft_id(&self) -> u64 {
        self.own
    }

    fn members(&self) -> Vec<MemberState> {
        self.state.lock().members.values().cloned().collect()
    }

    fn silent_for(&self, raft_id: u64) -> Duration {
        self.state.lock().silent_for.get(&raft_id).copied().unwrap_or_default()
    }

    fn check_removal(&self, _: u64) -> Result<(), RaftGroupError> {
        if self.state.lock().removable {
            Ok(())
        } else {
            Err(RaftGroupError::QuorumLoss { reachable: 1, remaining: 2, needed: 2 })
        }
    }

    async fn check_disks(&self) {}

    async fn remove(&self, raft_id: u64) -> Result<(), RaftGroupError> {
        self.check_removal(raft_id)?;
        let mut state = self.state.lock();
        state.asked.push(format!("remove {raft_id}"));
        state.members.remove(&raft_id).ok_or(RaftGroupError::UnknownMember { raft_id })?;
        drop(state);
        self.changed.send_modify(|n| *n += 1);
        Ok(())
    }

    async fn transfer(&self, _: Option<u64>) -> Result<(), RaftGroupError> {
        self.state.lock().asked.push("transfer".to_owned());
        Ok(())
    }

    async fn read_barrier(&self) -> Result<(), RaftGroupError> {
        let mut state = self.state.lock();
        state.barriers += 1;
        if state.leads { Ok(()) } else { Err(RaftGroupError::NotLeader) }
    }

    async fn check_all_ours(&self) -> Result<(), RaftGroupError> {
        match self.state.lock().stock.clone() {
            Some(node_id) => Err(RaftGroupError::StockManager { node_id }),
            None => Ok(()),
        }
    }

    async fn announce_restore(&self, _: &str) -> crate::FormerManager {
        crate::FormerManager::Absent
    }

    async fn changed(&self) {
        let mut changed = self.changed.subscribe();
        let _ = changed.changed().await;
    }
}
