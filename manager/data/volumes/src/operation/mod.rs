//! Executes the stored operations.
//!
//! Each one prepares, locks its volumes, waits until their tasks have stopped, does its work, and
//! unlocks. The orchestrator replaces the stopped tasks at once, and the scheduler holds the new
//! ones while the lock exists. So no spec changes, and every end of an operation starts them again.
//!
//! `worker` decides whether to try again, `runner` has the order of the steps, `transitions` the
//! writes, `copy` and `job` the work, `marks` the identity of the data, `kills` finds the tasks
//! that did not stop in time, and `start` decides whether the tasks are back.

mod copy;
mod job;
mod kills;
mod marks;
mod runner;
mod start;
#[cfg(test)]
mod tests;
pub mod transitions;
mod worker;

use std::time::Duration;

use rand::{SeedableRng as _, rngs::StdRng};
use skep_objects::volumes::mounts_any;
use skep_proto::{
    skep::{
        VolumeOperation, VolumeOperations,
        volume_operation::{Kind, Phase},
    },
    swarmkit::Task,
};
use skep_records::{save, select, volumes::operations};
use skep_store::{By, Selector, Tables, Tx};
use skep_work::{Activity, Policy, Workers};
use tokio::time::sleep;

pub use self::copy::check_window;
use self::{job::WaitingTask, runner::Runner, worker::OperationWorker};
use crate::{
    Volumes,
    error::{Result, refuse},
};

/// The interval at which jobs are checked for tasks that wait for a lock.
const JOB_INTERVAL: Duration = Duration::from_secs(1);
/// The backoff after a failed step of an operation. It is short, because services may be stopped
/// meanwhile.
const BACKOFF: Policy = Policy::doubling(Duration::from_millis(500), Duration::from_secs(2));

pub async fn run_all(volumes: &Volumes, mut rng: StdRng) {
    let mut workers = Workers::new(Activity::VolumeOperations, BACKOFF);
    let mut job_tasks = Workers::new(Activity::VolumeOperations, BACKOFF);
    loop {
        let (view, mut changes) =
            volumes.store.watch(Selector::any([select::<VolumeOperation>(&[""; 0])]));
        let waiting = job::waiting_tasks(&view);
        let (is_idle, version) = (waiting.is_empty(), view.version());
        job_tasks.retain(|id| waiting.contains(id));
        for id in waiting {
            job_tasks.wake(id, |_| WaitingTask { store: volumes.store.clone(), id });
        }
        // A worker ends by itself: after the end of its operation, it still has to clean up.
        for operation in operations(&view).into_iter().filter(|operation| !operation.has_ended()) {
            workers.wake(operation.number, |_| {
                let rng = StdRng::from_rng(&mut rng);
                OperationWorker::new(Runner::new(volumes.clone(), operation, rng))
            });
        }
        drop(view);
        let jobs_due = async {
            sleep(JOB_INTERVAL).await;
            if is_idle {
                volumes.store.changed_since(version).await;
            }
        };
        tokio::select! {
            _ = changes.next() => {}
            () = jobs_due => {}
            _ = workers.next_ended() => {}
            _ = job_tasks.next_ended() => {}
        }
    }
}

/// Asks the leader to end the operations on a volume, and returns them.
pub fn cancel(tx: &mut Tx, name: &str) -> Result<VolumeOperations> {
    let mut operations = operations(tx);
    operations.retain(|one| !one.has_ended() && one.concerns(name));
    if operations.is_empty() {
        return refuse("it has no operation in progress");
    }
    for operation in &mut operations {
        if (operation.kind(), operation.phase()) == (Kind::Import, Phase::Stopped) {
            return refuse("its data is being replaced; wait for the end of the import");
        }
        operation.is_cancelled = true;
        save(tx, operation)?;
    }
    Ok(VolumeOperations { operations })
}

/// Returns the tasks on a node that mount any of these volumes, including ended tasks.
pub fn tasks_on<'t>(
    tables: &'t Tables,
    names: &'t [String],
    node_id: &str,
) -> impl Iterator<Item = &'t Task> + use<'t> {
    let tasks = node_id.parse().into_iter().flat_map(|id| tables.find::<Task>(By::Node(id)));
    tasks.map(|task| &**task).filter(|task| mounts_any(task, names))
}
