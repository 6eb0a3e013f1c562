//! Has the daemons stop [stray containers](skep_objects::task::strays): before the end of a task is
//! stored, and whenever a node reports one.
//!
//! Only a leader asks for that, because nothing else can start a task in their place.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use skep_objects::{
    node::is_down_or_removed,
    task::{
        containers::reporter,
        has_ended, is_of_job, is_wanted,
        strays::{as_replaced, is_replaced, is_stray},
        task_end,
    },
};
use skep_proto::{
    skep::RunningTasks,
    swarmkit::{Node, Task},
};
use skep_raft_group::RaftGroup;
use skep_store::{By, Store, StoreError, Tables, Tx};
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};

use super::{StopError, stop};
use crate::containers::Links;

/// How long the end of a task waits for a daemon that does not answer. That covers a restart of
/// `skepd`. A longer wait would keep a crashed database down.
const DAEMON_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(200);

#[async_trait::async_trait]
impl skep_dispatcher::Daemons for Links {
    async fn confirm_end(&self, task: &Task) -> bool {
        let deadline = Instant::now() + DAEMON_TIMEOUT;
        loop {
            let error = match stop(self, task, true).await {
                Ok(stopped) => return stopped.was_restarted,
                Err(error) => error,
            };
            let is_in_vain = error == StopError::Refused
                || Instant::now() >= deadline
                || is_daemon_down(&self.store().view(), task);
            if is_in_vain {
                debug!(task = task.id, ?error, "no daemon has confirmed the end of a task");
                return false;
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

fn is_daemon_down(tables: &Tables, task: &Task) -> bool {
    let node = tables.get_text::<Node>(&task.node_id);
    node.is_none_or(|node| is_down_or_removed(tables, reporter(node)))
}

/// Stops the strays that nodes report, while this manager leads. A stop that fails is repeated at
/// the next report. Never returns; safe to drop.
pub async fn run(store: Store, group: Arc<dyn RaftGroup>, links: Links) {
    let mut reports = links.subscribe_to_running_tasks();
    let (mut begun, mut stops) = (HashSet::new(), FuturesUnordered::new());
    loop {
        tokio::select! {
            Some(id) = stops.next() => drop(begun.remove(&id)),
            report = reports.recv() => {
                let Ok((daemon_id, running)) = report else { continue };
                let mut found = strays(&store.view(), &daemon_id, &running);
                found.retain(|stray| begun.insert(stray.task_id.clone()));
                stops.extend(found.into_iter().map(|stray| remove(&*group, &links, stray)));
            }
        }
    }
}

struct Stray {
    task_id: String,
    was_restarted: bool,
}

fn strays(tables: &Tables, daemon_id: &str, running: &RunningTasks) -> Vec<Stray> {
    let restarted = HashSet::<&String>::from_iter(&running.restarted_task_ids);
    let stray = |id: &String| {
        let was_restarted = restarted.contains(id);
        let task = tables.get_text::<Task>(id).filter(|task| is_stray(task, was_restarted))?;
        // A node speaks only for its own tasks.
        let is_own = reporter(tables.get_text::<Node>(&task.node_id)?) == daemon_id;
        is_own.then(|| Stray { task_id: id.clone(), was_restarted })
    };
    running.task_ids.iter().filter_map(stray).collect()
}

/// Stops a stray, and has its task replaced. Returns the ID of that task.
async fn remove(group: &dyn RaftGroup, links: &Links, stray: Stray) -> String {
    let (store, Stray { task_id, was_restarted }) = (links.store(), stray);
    // A leader that was deposed may not know that the task was told to start.
    if group.read_barrier().await.is_err() {
        return task_id;
    }
    let task = store.view().get_text::<Task>(&task_id).cloned();
    let Some(task) = task.filter(|task| is_stray(task, was_restarted)) else { return task_id };

    // The report may be older than an ordinary end of the task.
    let stopped = stop(links, &task, true).await.unwrap_or_default();
    let was_started_by_hand = stopped.was_restarted || stopped.was_running && !has_ended(&task);
    if was_started_by_hand && let Err(error) = store.update(|tx| replace(tx, &task_id)).await {
        warn!(task = task_id, %error, "cannot replace a task whose container was started by hand");
    }
    task_id
}

/// Makes the orchestrator replace the task, unless it is history: its job has counted its result,
/// or its slot has another task.
fn replace(tx: &mut Tx, id: &str) -> Result<(), StoreError> {
    let Some(task) = tx.get_text::<Task>(id).filter(|task| !is_replaced(task)).cloned() else {
        return Ok(());
    };
    if has_ended(&task) && (is_of_job(&task) || has_successor(tx, &task)) {
        return Ok(());
    }

    let mut status = as_replaced(&task);
    if !has_ended(&task) {
        (status.timestamp, status.applied_at) = (Some(tx.now()), Some(tx.now()));
    }
    let mut replaced = Task { status: Some(status), ..Task::clone(&task) };
    task_end::record(&task, &mut replaced, false);
    tx.update(replaced).map(drop)
}

fn has_successor(tables: &Tables, task: &Task) -> bool {
    let service = task.service_id.parse().into_iter();
    service.flat_map(|id| tables.find::<Task>(By::Service(id))).any(|other| {
        let is_in_slot =
            other.slot == task.slot && (task.slot > 0 || other.node_id == task.node_id);
        is_in_slot && other.id != task.id && is_wanted(other)
    })
}
