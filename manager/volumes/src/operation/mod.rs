//! Executes the stored operations.
//!
//! Each one prepares, locks its volumes, waits until their tasks have stopped, does its work, and
//! unlocks. The orchestrator replaces the stopped tasks at once, and the scheduler holds the new
//! ones while the lock exists. So no spec changes, and every end of an operation starts them again.
//!
//! `runner` has the order of the steps and the retries, `transitions` the writes, `copy` and `job`
//! the work, and `start` decides whether the tasks are back.

mod copy;
mod job;
mod runner;
mod start;
mod transitions;

use std::{collections::BTreeSet, time::Duration};

use rand::{SeedableRng as _, rngs::StdRng};
use skep_objects::volumes::mounts_any;
use skep_proto::{
    skep::{
        VolumeOperation, VolumeOperations,
        volume_operation::{Kind, Phase},
    },
    swarmkit::Task,
};
use skep_resources::{save, select, volumes::operations};
use skep_store::{By, Selector, Tables, Tx};
use tokio::{task::JoinSet, time::timeout};

use self::runner::Runner;
use crate::{
    Volumes,
    error::{Result, refuse},
};

/// The interval at which jobs are checked for tasks that wait for a lock.
const JOB_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run_all(volumes: &Volumes, mut rng: StdRng) {
    let (mut started, mut runners) = (BTreeSet::new(), JoinSet::new());
    loop {
        let (_, mut changes) =
            volumes.store.watch(Selector::any([select::<VolumeOperation>(&[""; 0])]));
        job::create_operations(&volumes.store).await;
        while let Some(ended) = runners.try_join_next() {
            // A panic ends the leadership, as that of any other loop does.
            match ended {
                Ok(number) => started.remove(&number),
                Err(_) => return,
            };
        }
        for operation in operations(&volumes.store.view()) {
            if !operation.has_ended() && started.insert(operation.number) {
                runners.spawn(
                    Runner::new(volumes.clone(), operation, StdRng::from_rng(&mut rng)).run(),
                );
            }
        }
        let _ = timeout(JOB_INTERVAL, changes.next()).await;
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

/// The tasks of a node that mount one of these volumes, ended ones too.
pub fn tasks_on<'t>(
    tables: &'t Tables,
    names: &'t [String],
    node_id: &str,
) -> impl Iterator<Item = &'t Task> + use<'t> {
    let tasks = node_id.parse().into_iter().flat_map(|id| tables.find::<Task>(By::Node(id)));
    tasks.map(|task| &**task).filter(|task| mounts_any(task, names))
}
