//! Demotes managers that have been unreachable for long, if the raft group then tolerates more
//! failures than now. Off unless the cluster has the label for it.
//!
//! A demoted manager that comes back keeps its log aside and is a worker, as after
//! `skep node demote`.

use std::{sync::Arc, time::Duration};

use skep_input::duration::duration_text;
use skep_objects::{cluster::DEAD_MANAGER_AFTER_MIN, names, node::check_version};
use skep_proto::{
    dead_managers::DEMOTED_LABEL,
    swarmkit::{Node, NodeRole},
};
use skep_raft::dead_to_remove;
use skep_raft_group::RaftGroup;
use skep_store::{Store, StoreError, Tables};
use skep_work::Activity;
use tokio::time::sleep;
use tracing::warn;

/// Delay between two checks of the raft group.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A member of the raft group that votes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Voter {
    node_id: String,
    reachable: bool,
    /// How long the leader has heard nothing from it.
    silent_for: Duration,
}

/// Watches the group while this manager leads. Never returns.
pub async fn run(store: Store, group: Arc<dyn RaftGroup>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        group.until_one_is_unreachable().await;
        let voters = voters(&*group);
        if voters.iter().all(|voter| voter.silent_for < DEAD_MANAGER_AFTER_MIN) {
            continue;
        }
        let view = store.view();
        let dead = dead_after(&view).filter(|_| !is_changing(&view, &voters));
        let dead = dead.and_then(|after| next_dead(&voters, after)).cloned();
        let dead = dead.filter(|dead| !is_refused(&view, dead));
        drop(view);
        if let Some(dead) = dead {
            demote(&store, &dead).await;
        }
    }
}

fn voters(group: &dyn RaftGroup) -> Vec<Voter> {
    let voters = group.members().into_iter().filter(|member| !member.learner);
    let voter = |member: skep_raft_group::MemberState| Voter {
        silent_for: group.silent_for(member.raft_id),
        node_id: member.node_id,
        reachable: member.reachable,
    };
    voters.map(voter).collect()
}

fn dead_after(tables: &Tables) -> Option<Duration> {
    skep_records::settings::demote_after(&skep_records::settings::current(tables))
}

/// Returns whether a manager is being demoted. The group is checked again when it has left.
fn is_changing(tables: &Tables, voters: &[Voter]) -> bool {
    let is_demoted = |voter: &Voter| {
        let node = tables.get_text::<Node>(&voter.node_id);
        let spec = node.and_then(|node| node.spec.as_ref());
        spec.is_some_and(|spec| spec.desired_role() == NodeRole::Worker)
    };
    voters.iter().any(is_demoted)
}

/// Returns whether the manager is silent because its version is too old. It stays a member, so that
/// it can be upgraded.
fn is_refused(tables: &Tables, voter: &Voter) -> bool {
    tables.get_text::<Node>(&voter.node_id).is_some_and(|node| check_version(node).is_err())
}

/// Chooses the manager to demote next: of those that were silent for longer than `after`, the one
/// silent for longest. Returns `None` if the group would not tolerate more failures without them.
fn next_dead(voters: &[Voter], after: Duration) -> Option<&Voter> {
    let reachable = voters.iter().filter(|voter| voter.reachable).count();
    let is_dead = |voter: &&Voter| !voter.reachable && voter.silent_for >= after;
    let dead = voters.iter().filter(is_dead);
    let removed = dead_to_remove(voters.len(), reachable, dead.clone().count());
    dead.max_by_key(|voter| voter.silent_for).filter(|_| removed > 0)
}

async fn demote(store: &Store, dead: &Voter) {
    let silent_for = duration_text(Duration::from_secs(dead.silent_for.as_secs()));
    let written = store.update(|tx| {
        let Some(node) = tx.get_text::<Node>(&dead.node_id) else { return Ok(None) };
        let mut node = Node::clone(node);
        let hostname = names::hostname(&node).to_owned();
        let spec = node.spec.get_or_insert_default();
        spec.set_desired_role(NodeRole::Worker);
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.insert(DEMOTED_LABEL.to_owned(), silent_for.clone());
        tx.update(node)?;
        Ok::<_, StoreError>(Some(hostname))
    });
    match written.await {
        Ok(Some(hostname)) => warn!(
            node = dead.node_id,
            hostname,
            "a manager was unreachable for {silent_for} and is demoted: without it, the others tolerate more failures"
        ),
        // The node no longer exists. The role manager removes its member.
        Ok(None) => {}
        Err(error) => {
            warn!(failing = Activity::RoleChange.id(), node = dead.node_id, %error, "demoting a dead manager failed; retrying")
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        dead_managers::{DEAD_AFTER_LABEL, demoted_after},
        swarmkit::{Annotations, Cluster, ClusterSpec, NodeSpec},
    };
    use skep_raft_group::testing::TestGroup;
    use skep_store::solo::lead_alone;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn a_dead_manager_is_demoted_only_if_that_improves_fault_tolerance() {
        // Hours for which each voter was silent, and which is demoted after a day.
        for (silent, demoted) in [
            (&[0, 0, 0][..], None),
            (&[0, 0, 90], None),
            (&[0, 0, 0, 90], Some(3)),
            (&[0, 0, 0, 23], None),
            (&[0, 0, 0, 0, 90], None),
            (&[0, 0, 0, 30, 90], Some(4)),
            (&[0, 0, 0, 30], Some(3)),
            // The second is silent for too short a time, and the first alone is no gain.
            (&[0, 0, 0, 23, 90], None),
            (&[0, 0, 0, 0, 23, 90], Some(5)),
            // Without the dead one, the three that answer still tolerate no failure.
            (&[0, 0, 0, 23, 23, 90], None),
        ] {
            let voter = |(id, hours): (usize, &u32)| Voter {
                node_id: id.to_string(),
                reachable: *hours == 0,
                silent_for: *hours * HOUR,
            };
            let voters: Vec<_> = silent.iter().enumerate().map(voter).collect();
            let found = next_dead(&voters, 24 * HOUR).map(|voter| voter.node_id.clone());
            assert_eq!(found, demoted.map(|id: u32| id.to_string()), "{silent:?}");
        }
    }

    /// Runs the loop with four managers, of which the last has been silent for 25 hours. Returns
    /// the reason of each one's demotion.
    async fn demotions(case: &str) -> [Option<String>; 4] {
        let store = Store::system();
        let _solo = lead_alone(&store);
        let mut annotations = Annotations::default();
        if case != "no label" {
            annotations.labels.insert(DEAD_AFTER_LABEL.into(), "24h".into());
        }
        let spec = Some(ClusterSpec { annotations: Some(annotations), ..Default::default() });
        let nodes = ["n1", "n2", "n3", "n4"];
        let created = store.update(|tx| {
            tx.create(Cluster { id: "c".into(), spec, ..Default::default() })?;
            for id in nodes {
                let leaves = id == "n2" && case == "another one is being demoted";
                let mut spec = NodeSpec::default();
                spec.set_desired_role(if leaves { NodeRole::Worker } else { NodeRole::Manager });
                tx.create(Node { id: id.into(), spec: Some(spec), ..Default::default() })?;
            }
            Ok::<_, StoreError>(())
        });
        created.await.unwrap();

        let group = Arc::new(TestGroup::of(&nodes));
        group.set_silent_for(4, 25 * HOUR);
        if case == "another one is a learner" {
            group.set_learner(2);
        }
        if case == "it is back, and another one has just failed" {
            group.set_reachable(4, true);
            group.set_reachable(2, false);
        }

        tokio::time::timeout(10 * CHECK_INTERVAL, run(store.clone(), group)).await.unwrap_err();
        let view = store.view();
        nodes.map(|id| demoted_after(view.get_text::<Node>(id).unwrap()).map(str::to_owned))
    }

    #[tokio::test(start_paused = true)]
    async fn a_dead_manager_is_demoted_and_the_node_says_why() {
        assert_eq!(demotions("").await, [None, None, None, Some("25h0m0s".to_owned())]);
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_is_demoted_without_the_label_or_while_the_group_changes() {
        for case in [
            "no label",
            "another one is being demoted",
            "another one is a learner",
            "it is back, and another one has just failed",
        ] {
            assert_eq!(demotions(case).await, [None, None, None, None], "{case}");
        }
    }
}
