//! Holds back the report that a task has ended, until the daemon on its node has seen that no
//! container of the task runs.
//!
//! An engine reports the first exit of a container, also that of a `docker restart`. Everything
//! that waits for the end of a task reads the store: the next task, a move of a volume, a backup, a
//! removal. So none of them begins beside a container that runs again.

use std::collections::HashSet;

use futures::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use skep_objects::task::{containers::container_id, is_on_worker, strays};
use skep_proto::{
    ids::TaskId,
    pairing::{DAEMON_LABEL, label},
    swarmkit::{Node, Task, TaskStatus},
};
use skep_store::Tables;
use tokio::{sync::Notify, time::sleep};

use super::{
    leadership::Leadership,
    report_writes::{is_refused, was_node_away, write_task},
    timing::REPORT_RETRY_DELAY,
};

/// The daemons beside the engines.
#[async_trait::async_trait]
pub trait Daemons: Send + Sync {
    /// Returns when no container of this ended task runs, or its daemon cannot tell. The result is
    /// whether the container had been started again.
    async fn confirm_end(&self, task: &Task) -> bool;
}

/// The reports that are held back. A task has at most one.
#[derive(Default)]
pub(super) struct HeldEnds {
    held: Mutex<Held>,
    added: Notify,
}

#[derive(Default)]
struct Held {
    ids: HashSet<TaskId>,
    new: Vec<End>,
}

struct End {
    id: TaskId,
    /// The task with the reported status.
    task: Task,
    is_after_absence: bool,
}

/// Holds the report back if it needs a confirmation. Returns whether it does.
pub(super) fn hold(
    leadership: &Leadership,
    tables: &Tables,
    (id, task): (TaskId, &Task),
    status: &TaskStatus,
) -> bool {
    if !strays::is_end_of_container(status.state()) || !is_on_worker(task) {
        return false;
    }
    let node = tables.get_text::<Node>(&task.node_id);
    if node.and_then(|node| label(node, DAEMON_LABEL)).is_none() {
        return false;
    }
    let ended = Task { status: Some(status.clone()), ..task.clone() };
    if ended.container().is_none() || container_id(&ended).is_none() {
        return false;
    }

    let is_after_absence = was_node_away(leadership, task, &leadership.clock.now().into());
    let mut held = leadership.held_ends.held.lock();
    if held.ids.insert(id) {
        held.new.push(End { id, task: ended, is_after_absence });
        leadership.held_ends.added.notify_one();
    }
    true
}

/// Confirms and writes the reports that are held back. Never returns.
pub(super) async fn run(leadership: &Leadership, daemons: Option<&dyn Daemons>) {
    let (HeldEnds { held, added }, mut ends) = (&leadership.held_ends, FuturesUnordered::new());
    loop {
        tokio::select! {
            () = added.notified() => {
                let new = std::mem::take(&mut held.lock().new);
                ends.extend(new.into_iter().map(|end| confirm_and_write(leadership, daemons, end)));
            }
            Some(id) = ends.next() => drop(held.lock().ids.remove(&id)),
        }
    }
}

async fn confirm_and_write(
    leadership: &Leadership,
    daemons: Option<&dyn Daemons>,
    End { id, task, is_after_absence }: End,
) -> TaskId {
    let was_restarted = match daemons {
        Some(daemons) => daemons.confirm_end(&task).await,
        None => false,
    };
    let status =
        if was_restarted { strays::as_replaced(&task) } else { task.status.unwrap_or_default() };
    loop {
        let write = |tx: &mut _| write_task(leadership, tx, id, &status, is_after_absence);
        let written = leadership.store.update(write).await;
        leadership.metrics.statuses_written.inc_by(matches!(written, Ok(Some(_))).into());
        if !is_refused(&written.map(drop), "task", &id) {
            return id;
        }
        sleep(REPORT_RETRY_DELAY).await;
    }
}
