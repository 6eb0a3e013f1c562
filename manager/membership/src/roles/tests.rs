use skep_proto::swarmkit::NodeSpec;
use skep_raft_group::{FormerManager, RaftGroupError, testing::TestGroup};
use skep_store::solo::{Solo, lead_alone};
use tokio::task::JoinHandle;

use super::*;

fn node(id: &str, role: NodeRole, desired: NodeRole) -> Node {
    let spec = Some(NodeSpec { desired_role: desired.into(), ..Default::default() });
    Node { id: id.into(), role: role.into(), spec, ..Default::default() }
}

fn member(raft_id: u64) -> MemberState {
    MemberState {
        learner: false,
        raft_id,
        node_id: String::new(),
        addr: String::new(),
        leader: false,
        reachable: true,
    }
}

#[test]
fn the_next_step_follows_from_role_desired_role_and_membership() {
    use NodeRole::{Manager, Worker};
    let own = 1;
    let table = [
        (Worker, Worker, None, true, Step::Nothing),
        (Manager, Manager, Some(2), true, Step::Nothing),
        (Worker, Manager, None, true, Step::Promote),
        (Worker, Manager, Some(2), true, Step::Promote),
        (Manager, Worker, Some(2), true, Step::RemoveMember(2)),
        (Manager, Worker, Some(2), false, Step::Wait),
        (Manager, Worker, Some(own), true, Step::HandOver),
        (Manager, Worker, Some(own), false, Step::Wait),
        (Manager, Worker, None, false, Step::Demote),
        (Worker, Worker, Some(2), true, Step::RemoveMember(2)),
    ];
    for (role, desired, raft_id, removable, expected) in table {
        let node = node("n", role, desired);
        let member = raft_id.map(member);
        let found = next_step(&node, member.as_ref(), own, |_| removable);
        assert_eq!(found, expected, "{role:?} {desired:?} {raft_id:?} {removable}");
    }
}

struct Managed {
    store: Store,
    group: Arc<TestGroup>,
    task: JoinHandle<()>,
    _solo: Solo,
}

impl Drop for Managed {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Managed {
    async fn with(members: &[&str], nodes: impl IntoIterator<Item = Node>) -> Managed {
        let store = Store::system();
        let solo = lead_alone(&store);
        for node in nodes {
            store.update(|tx| tx.create(node)).await.unwrap();
        }
        let group = Arc::new(TestGroup::of(members));
        let task = tokio::spawn(run(store.clone(), group.clone()));
        Managed { store, group, task, _solo: solo }
    }

    /// Returns the node's role after this many seconds of paused time.
    async fn role_after(&self, seconds: u64, id: &str) -> NodeRole {
        sleep(Duration::from_secs(seconds)).await;
        self.store.view().get_text::<Node>(id).unwrap().role()
    }

    async fn desire(&self, id: &str, desired: NodeRole) {
        let id = id.parse().unwrap();
        let change =
            |node: &mut Node| node.spec.get_or_insert_default().desired_role = desired.into();
        self.store.update(|tx| tx.modify::<Node>(&id, change)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_promotion_is_immediate() {
    let nodes = [node("a", NodeRole::Worker, NodeRole::Manager)];
    let managed = Managed::with(&["a"], nodes).await;
    assert_eq!(managed.role_after(1, "a").await, NodeRole::Manager, "the founder's own");
    let worker = node("b", NodeRole::Worker, NodeRole::Worker);
    managed.store.update(|tx| tx.create(worker)).await.unwrap();
    managed.desire("b", NodeRole::Manager).await;
    assert_eq!(managed.role_after(1, "b").await, NodeRole::Manager);
}

#[tokio::test(start_paused = true)]
async fn a_demoted_manager_leaves_the_group_first() {
    let manager = |id| node(id, NodeRole::Manager, NodeRole::Manager);
    let managed = Managed::with(&["a", "b", "c"], ["a", "b", "c"].map(manager)).await;
    managed.group.set_removable(false);
    managed.desire("b", NodeRole::Worker).await;
    assert_eq!(managed.role_after(60, "b").await, NodeRole::Manager, "the quorum would be lost");
    assert!(managed.group.asked().is_empty());
    managed.group.set_removable(true);
    assert_eq!(managed.role_after(6, "b").await, NodeRole::Worker);
    assert_eq!(managed.group.asked(), ["remove 2"]);
}

#[tokio::test(start_paused = true)]
async fn a_demoted_leader_hands_over_and_leaves_the_rest_to_the_next_one() {
    let manager = |id| node(id, NodeRole::Manager, NodeRole::Manager);
    let managed = Managed::with(&["a", "b", "c"], ["a", "b", "c"].map(manager)).await;
    managed.desire("a", NodeRole::Worker).await;
    assert_eq!(managed.role_after(1, "a").await, NodeRole::Manager);
    assert_eq!(managed.group.asked(), ["transfer"]);
}

#[tokio::test(start_paused = true)]
async fn members_without_a_node_are_evicted_at_the_start_and_when_the_node_is_removed() {
    let manager = |id| node(id, NodeRole::Manager, NodeRole::Manager);
    let managed = Managed::with(&["a", "gone", "c"], ["a", "c"].map(manager)).await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(managed.group.asked(), ["remove 2"]);
    let id = "c".parse().unwrap();
    managed.store.update(|tx| tx.remove::<Node>(&id)).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(managed.group.asked(), ["remove 2", "remove 3"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_joins_after_its_demotion_is_removed_again() {
    let nodes = [
        node("a", NodeRole::Manager, NodeRole::Manager),
        node("b", NodeRole::Worker, NodeRole::Worker),
    ];
    let managed = Managed::with(&["a"], nodes).await;
    sleep(Duration::from_secs(1)).await;
    managed.group.join(2, "b");
    sleep(Duration::from_secs(1)).await;
    assert_eq!(managed.group.asked(), ["remove 2"]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_node_does_not_evict_itself() {
    let managed =
        Managed::with(&["a", "b"], [node("b", NodeRole::Manager, NodeRole::Manager)]).await;
    assert_eq!(managed.role_after(60, "b").await, NodeRole::Manager);
    assert!(managed.group.asked().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_role_that_is_no_longer_desired_is_not_written() {
    let managed = Managed::with(&["a"], [node("b", NodeRole::Worker, NodeRole::Worker)]).await;
    managed.task.abort();
    let (store, group) = (managed.store.clone(), managed.group.clone());
    let roles = RoleManager { store, group, pending: BTreeSet::new() };
    roles.set_role("b".parse().unwrap(), NodeRole::Manager).await;
    assert_eq!(managed.role_after(0, "b").await, NodeRole::Worker);
}

#[tokio::test(start_paused = true)]
async fn a_hand_over_without_effect_is_repeated() {
    let managed = Managed::with(&["a"], [node("a", NodeRole::Manager, NodeRole::Worker)]).await;
    assert_eq!(managed.role_after(6, "a").await, NodeRole::Manager);
    assert_eq!(managed.group.asked(), ["transfer", "transfer"]);
}

/// A group that announces no change, so that only a timer can cause another attempt.
struct Quiet(TestGroup);

#[async_trait::async_trait]
impl RaftGroup for Quiet {
    fn own_raft_id(&self) -> u64 {
        self.0.own_raft_id()
    }

    fn members(&self) -> Vec<MemberState> {
        self.0.members()
    }

    fn silent_for(&self, raft_id: u64) -> Duration {
        self.0.silent_for(raft_id)
    }

    fn check_removal(&self, raft_id: u64) -> Result<(), RaftGroupError> {
        self.0.check_removal(raft_id)
    }

    async fn check_disks(&self) {}

    async fn remove(&self, raft_id: u64) -> Result<(), RaftGroupError> {
        self.0.remove(raft_id).await
    }

    async fn transfer(&self, to: Option<u64>) -> Result<(), RaftGroupError> {
        self.0.transfer(to).await
    }

    async fn read_barrier(&self) -> Result<(), RaftGroupError> {
        Ok(())
    }

    async fn check_all_ours(&self) -> Result<(), RaftGroupError> {
        Ok(())
    }

    async fn announce_restore(&self, _: &str) -> FormerManager {
        FormerManager::Absent
    }

    async fn changed(&self) {
        std::future::pending().await
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_eviction_is_repeated() {
    let store = Store::system();
    let _solo = lead_alone(&store);
    let group = Arc::new(Quiet(TestGroup::of(&["a", "gone"])));
    group.0.set_removable(false);
    tokio::spawn(run(store, group.clone()));
    sleep(Duration::from_secs(1)).await;
    assert!(group.0.asked().is_empty());
    group.0.set_removable(true);
    sleep(RETRY_INTERVAL).await;
    assert_eq!(group.0.asked(), ["remove 2"]);
}
