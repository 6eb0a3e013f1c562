//! The orchestrator reconciles the tasks of each service with its spec. It creates tasks, replaces
//! those that end, rolls out new specs step by step, and deletes tasks that are no longer needed.
//!
//! The scheduler chooses the nodes, and the workers run the tasks. They communicate through the
//! store alone: the desired and the observed state of a task are the protocol.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod action;
mod batch;
mod blocked;
pub mod canary;
mod change;
mod cluster_volumes;
mod dirty;
mod job_progress;
mod job_run;
mod last_good;
mod leaving;
mod moves;
mod nodes;
mod observe;
mod occupants;
mod plan;
mod predict;
mod proof;
mod reaper;
mod reconcile_state;
mod records;
mod replicated;
mod restart;
mod restart_count;
pub mod revisions;
mod run;
mod slot;
pub mod sticky;
mod successor;
pub mod task;
mod unix_micros;
mod update;

use rand::{SeedableRng as _, rngs::StdRng};
use skep_allocator::AllocationCache;
use skep_ca::Clock;
use skep_store::Store;

use self::run::{Orchestrator, RETRY_DELAY};
pub use self::{
    blocked::predecessors,
    dirty::is_dirty,
    job_run::{RunResult, run_result},
    moves::{
        MoveReport, MoveWait, MovingTask, cancel, is_rebalanced, mark, rebalance,
        rebalance_on_return,
    },
    nodes::{has_matching_node, is_eligible},
    predict::{
        Crashes, PredictedSlot, Restart, SlotChange, crashes_before, empty_slot_reason, predict,
        restart_of,
    },
    records::{record_new_spec, remove_obsolete_records},
    restart::NoRestartReason,
    slot::is_current_run,
    update::supervisor::{MetricQuery, QueryError, supervise_updates},
};

/// Orchestrates services while this manager leads. Never returns; safe to drop: the next leader
/// continues from the store.
///
/// `cache` is shared with the allocator of this leadership.
pub async fn run(store: Store, cache: AllocationCache, clock: Clock, mut rng: StdRng) {
    loop {
        let rng = StdRng::from_rng(&mut rng);
        let lost = Orchestrator::new(store.clone(), cache.clone(), clock.clone(), rng).work().await;
        tracing::debug!(%lost, "restarting the orchestrator");
        clock.sleep(RETRY_DELAY).await;
    }
}

#[cfg(test)]
mod tests;
