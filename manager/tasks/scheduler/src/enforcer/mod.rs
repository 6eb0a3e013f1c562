//! The constraint enforcer. It rejects running tasks whose node no longer fits, because a label, an
//! address or the resources have changed. The orchestrator replaces them elsewhere.
//!
//! It checks a node after a relevant change, and all nodes when a leadership begins. Paused and
//! drained nodes are skipped: their tasks stay, or are moved anyway.

mod rules;
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use skep_objects::{task::REJECTED_BY_CONSTRAINT_ENFORCER, volumes::STOP_LABEL};
use skep_proto::{
    ids::{NodeId, TaskId},
    swarmkit::{Node, Task, TaskState, TaskStatus},
};
use skep_store::{Commit, Event, Kind, Selector, Store, StoreError, Tx, UpdateError};
use skep_work::Activity;
use tokio::time::sleep;

/// SwarmKit's error text for a rejected task.
pub const REJECTED_ERR: &str = "assigned node no longer meets constraints";
/// Pause before a retry after a refused write.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Enforces constraints while this manager leads. Never returns; safe to drop: the next leader
/// checks every node.
pub async fn run(store: Store) {
    loop {
        let (view, mut watcher) = store.watch(Selector::kinds(&[Kind::Node]));
        let mut dirty: BTreeSet<NodeId> =
            view.all::<Node>().filter_map(|node| node.id.parse().ok()).collect();
        drop(view);
        loop {
            match enforce(&store, &dirty).await {
                Ok(()) => dirty.clear(),
                Err(Refused) => sleep(RETRY_DELAY).await,
            }
            let next =
                if dirty.is_empty() { watcher.next().await.map(Some) } else { watcher.try_next() };
            match next {
                Ok(Some(commit)) => dirty.extend(changed(&commit)),
                Ok(None) => {}
                // Fell behind: begin again from a view.
                Err(_) => break,
            }
        }
    }
}

/// Nodes of which something changed that a rule reads.
fn changed(commit: &Commit) -> Vec<NodeId> {
    let mut nodes = Vec::new();
    for event in &commit.events {
        let Event::Node(change) = event else { continue };
        let (Some(old), Some(new)) = (&change.old, &change.new) else { continue };
        if rules::reads_differently(old, new) {
            nodes.push(change.id.into());
        }
    }
    nodes
}

/// The store refused a write.
struct Refused;

/// Rejects the misplaced tasks of these nodes.
async fn enforce(store: &Store, nodes: &BTreeSet<NodeId>) -> Result<(), Refused> {
    let view = store.view();
    let misplaced = nodes.iter().filter_map(|id| view.get::<Node>(id)).flat_map(|node| {
        let tasks = rules::misplaced(&view, node);
        tasks.into_iter().map(|task| (task, node.clone())).collect::<Vec<_>>()
    });
    let misplaced: Vec<(TaskId, Arc<Node>)> = misplaced.collect();
    drop(view);
    if misplaced.is_empty() {
        return Ok(());
    }

    tracing::info!(
        tasks = misplaced.len(),
        "rejecting tasks whose node no longer meets their constraints"
    );
    let results =
        store.batch_of_any_size(&misplaced, |tx, (task, node)| reject(tx, task, node)).await;
    for result in results {
        match result {
            Ok(()) => {}
            Err(UpdateError::Aborted(error)) => {
                tracing::warn!(failing = Activity::Scheduling.id(), %error, "rejecting a misplaced task failed");
            }
            Err(error) => {
                tracing::debug!(%error, "rejecting misplaced tasks was refused; retrying");
                return Err(Refused);
            }
        }
    }
    Ok(())
}

/// Rejects the task, if it is still there and the rules read the same of its node. Any other node
/// triggers another check.
fn reject(tx: &mut Tx, id: &TaskId, node: &Node) -> Result<(), StoreError> {
    let same =
        tx.get_text::<Node>(&node.id).is_some_and(|now| !rules::reads_differently(node, now));
    let here = |task: &&Arc<Task>| task.node_id == node.id && rules::is_concerned(task);
    if !same || tx.get::<Task>(id).filter(here).is_none() {
        return Ok(());
    }
    let timestamp = Some(tx.now());
    tx.modify::<Task>(id, |task| {
        // A rejected task counts as ended, so its volume would be detached while it still runs.
        if !task.volumes.is_empty() {
            let labels = &mut task.annotations.get_or_insert_default().labels;
            labels.insert(STOP_LABEL.to_owned(), "its constraints".to_owned());
            return;
        }
        // Keep only the container ID from the last status.
        let runtime_status = task.status.take().and_then(|status| status.runtime_status);
        task.status = Some(TaskStatus {
            timestamp,
            state: TaskState::Rejected.into(),
            message: REJECTED_BY_CONSTRAINT_ENFORCER.to_owned(),
            err: REJECTED_ERR.to_owned(),
            runtime_status,
            ..Default::default()
        });
    })?;
    Ok(())
}
