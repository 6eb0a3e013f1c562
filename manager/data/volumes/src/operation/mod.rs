//! Executes the stored operations.
//!
//! Each one prepares, locks its volumes, waits until their tasks have stopped, does its work, and
//! unlocks. The orchestrator replaces the stopped tasks at once, and the scheduler holds the new
//! ones while the lock exists. So no spec changes, and every end of an operation starts them again.
//!
//! `steps` has their order, `transitions` the writes,
//! `copy` and `job` the work, `marks` the identity of the data, `kills` finds the tasks
//! that did not stop in time, and `start` decides whether the tasks are back.

mod copy;
mod job;
mod kills;
mod marks;
mod start;
mod steps;
#[cfg(test)]
mod tests;
pub mod transitions;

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
use skep_store::{By, Selector, Store, Tables, Tx};
use skep_work::{Activity, Workers};
use tokio::time::sleep;

use self::{job::WaitingTask, steps::Runner};
use crate::{
    Volumes,
    error::{Result, refuse},
    runner::{self, BACKOFF},
};

pub use self::copy::check_window;

/// The interval at which jobs are checked for tasks that wait for a lock.
const JOB_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run_all(volumes: &Volumes, mut rng: StdRng) {
    let create = |operation| Runner::new(volumes.clone(), operation, StdRng::from_rng(&mut rng));
    runner::run_all(&volumes.store, Activity::VolumeOperations, |_| true, create).await;
}

/// Creates the operations that the tasks of jobs wait for. Never returns; safe to drop.
pub async fn serve_jobs(store: &Store) {
    let mut job_tasks = Workers::new(Activity::VolumeOperations, BACKOFF);
    loop {
        let (view, mut changes) = store.watch(Selector::any([select::<VolumeOperation>(&[""; 0])]));
        let (waiting, version) = (job::waiting_tasks(&view), view.version());
        drop(view);
        job_tasks.retain(|id| waiting.contains(id));
        for &id in &waiting {
            job_tasks.wake(id, |_| WaitingTask { store: store.clone(), id });
        }
        let jobs_due = async {
            sleep(JOB_INTERVAL).await;
            if waiting.is_empty() {
                store.changed_since(version).await;
            }
        };
        tokio::select! {
            _ = changes.next() => {}
            () = jobs_due => {}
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
