//! Has the daemons stop the containers of tasks that have the label for a direct stop. If a daemon
//! does not, the label is removed, and the engine stops the task as it does any other.
//!
//! Many programs end at once at a second signal. So a stop is requested at most once. If it is not
//! known whether that has happened, the leader waits out the grace period: the engine completes a
//! stop that it has begun, so a container that still runs afterwards has got no signal.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use skep_proto::{
    leaving::{DIRECT_STOP_LABEL, awaits_direct_stop, is_leaving},
    swarmkit::Task,
};
use skep_store::{Event, Kind, Select, Selector, Store, StoreError, Tx};
use tokio::time::sleep;
use tracing::debug;

use super::{StopError, stop_timeout};
use crate::containers::Links;

/// The time for an engine to report that a container has ended.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Stops containers while this manager leads. Never returns; safe to drop.
pub async fn run(store: Store, links: Links) {
    let (mut begun, mut stops) = (HashSet::new(), FuturesUnordered::new());
    // An earlier leader may have requested the stops that are due at the start.
    let mut may_have_begun = true;
    loop {
        let (view, mut watcher) = store.watch(Selector::any([Select::kind(Kind::Task)]));
        let mut due = Vec::from_iter(view.all::<Task>().filter(|task| is_due(task)).cloned());
        drop(view);
        loop {
            let new = due.drain(..).filter(|task| begun.insert(task.id.clone()));
            stops.extend(new.map(|task| stop(&store, &links, task, may_have_begun)));
            may_have_begun = false;
            tokio::select! {
                Some(id) = stops.next() => drop(begun.remove(&id)),
                commit = watcher.next() => {
                    // A watch that has fallen behind is opened again.
                    let Ok(commit) = commit else { break };
                    due.extend(commit.events.iter().filter_map(|event| match event {
                        Event::Task(change) => change.new.as_ref().filter(|it| is_due(it)).cloned(),
                        _ => None,
                    }));
                }
            }
        }
    }
}

fn is_due(task: &Task) -> bool {
    awaits_direct_stop(task) && !is_leaving(task)
}

/// Returns the ID of the task, when that has ended or is left to its engine.
async fn stop(store: &Store, links: &Links, task: Arc<Task>, may_have_begun: bool) -> String {
    let stopped = if may_have_begun {
        Err(StopError::Unknown)
    } else {
        super::stop(links, &task, false).await
    };
    debug!(task = task.id, ?stopped, "the direct stop of a task has returned");
    match stopped {
        Ok(_) => sleep(REPORT_TIMEOUT).await,
        Err(StopError::Unknown) => sleep(stop_timeout(&task)).await,
        Err(StopError::NotReached | StopError::Refused) => {}
    }
    while let Err(error) = store.update(|tx| leave_to_engine(tx, &task.id)).await {
        debug!(task = task.id, %error, "cannot leave the stop of the task to its engine");
        sleep(RETRY_DELAY).await;
    }
    task.id.clone()
}

fn leave_to_engine(tx: &mut Tx, id: &str) -> Result<(), StoreError> {
    let Some(task) = tx.get_text::<Task>(id).filter(|task| awaits_direct_stop(task)) else {
        return Ok(());
    };
    let mut task = Task::clone(task);
    task.annotations.get_or_insert_default().labels.remove(DIRECT_STOP_LABEL);
    tx.update(task).map(drop)
}
