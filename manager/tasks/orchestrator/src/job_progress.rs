//! Progress of a run of a replicated job: the state of each completion.
//!
//! Kept in memory on the leader, so that the end of a task costs one slot and not a scan of all
//! tasks. The next leader rebuilds it from the store.

use std::sync::Arc;

use skep_objects::task::{is_wanted, state};
use skep_proto::swarmkit::{ReplicatedJob, Service, Task, TaskState, Version, service_spec::Mode};

use super::restart::may_restart;

/// The most completions that a job is tracked for: the most tasks that a service may ask for.
const COMPLETIONS_MAX: usize = 1_000_000;

/// The state of one completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CompletionState {
    /// Not started, or to be started again.
    Open,
    /// A task is running it.
    InProgress,
    /// A task has done it.
    Done,
    /// The task failed, and the restart policy allows no more attempts.
    GivenUp,
}

/// One run of a job.
#[derive(Clone, Debug)]
pub(super) struct JobProgress {
    /// The run of the job that this progress belongs to.
    pub iteration: Option<Version>,
    marks: Vec<CompletionState>,
    under_way: usize,
    max_concurrent: usize,
    /// The index from which to search `marks` for an open completion. None below it is open.
    open_from: usize,
}

impl JobProgress {
    /// Creates empty progress for the service's current run. Returns `None` if the service is not a
    /// replicated job.
    pub(super) fn of(service: &Service) -> Option<JobProgress> {
        let Some(Mode::ReplicatedJob(job)) = service.spec.as_ref()?.mode else { return None };
        let ReplicatedJob { max_concurrent, total_completions } = job;
        let bounded = |n: u64| usize::try_from(n).unwrap_or(usize::MAX).min(COMPLETIONS_MAX);
        Some(JobProgress {
            iteration: service.job_status.as_ref().and_then(|status| status.job_iteration),
            marks: vec![CompletionState::Open; bounded(total_completions)],
            under_way: 0,
            max_concurrent: bounded(max_concurrent),
            open_from: 0,
        })
    }

    /// Updates a slot from its tasks of this run, oldest first.
    pub(super) fn update(&mut self, slot: u64, tasks: &[&Arc<Task>]) {
        self.set(slot, mark(tasks));
    }

    /// Marks a slot as in progress.
    fn begin(&mut self, slot: usize) {
        self.set(slot as u64, CompletionState::InProgress);
    }

    fn set(&mut self, slot: u64, mark: CompletionState) {
        let Ok(slot) = usize::try_from(slot) else { return };
        let Some(old) = self.marks.get_mut(slot) else { return };
        self.under_way -= usize::from(*old == CompletionState::InProgress);
        self.under_way += usize::from(mark == CompletionState::InProgress);
        *old = mark;
        if mark == CompletionState::Open {
            self.open_from = self.open_from.min(slot);
        }
    }

    /// Takes the slots to start now: the lowest open ones, up to the concurrency limit.
    pub(super) fn next_slots(&mut self) -> Vec<u64> {
        let mut slots = Vec::new();
        while self.under_way < self.max_concurrent && self.open_from < self.marks.len() {
            let slot = self.open_from;
            if self.marks[slot] == CompletionState::Open {
                self.begin(slot);
                slots.push(slot as u64);
            }
            self.open_from += 1;
        }
        slots
    }
}

/// Derives the state of one completion from its tasks, which are ordered oldest first.
pub(super) fn mark(tasks: &[&Arc<Task>]) -> CompletionState {
    let done = |task: &&Arc<Task>| state(task) == TaskState::Complete as i32;
    if tasks.iter().any(done) {
        return CompletionState::Done;
    }
    if tasks.iter().any(|task| is_wanted(task)) {
        return CompletionState::InProgress;
    }
    match tasks.last() {
        Some(last) if !may_restart(last, tasks) => CompletionState::GivenUp,
        _ => CompletionState::Open,
    }
}
