//! Gives each task with host paths a node that has them, and creates the paths that no node has.
//!
//! The scheduler holds such a task with a request ([`path_check`]). A `worker` for each service or
//! data group asks the nodes (`survey`), decides by the `rules`, and answers. `trials` learns from
//! the tasks on nodes that cannot be asked.

mod request;
pub mod rules;
pub mod survey;
mod trials;
mod worker;

use std::time::Duration;

use skep_objects::task::{is_alive, state};
use skep_proto::swarmkit::{Service, Task, TaskState};
use skep_scheduler::path_check;
use skep_store::{Change, Event, Kind, Selector, Tables};
use skep_work::{Activity, Policy, Workers};

use self::{
    trials::{Rejections, TrialWorker},
    worker::{Owner, PathWorker},
};
use crate::Volumes;

/// Short, because tasks are waiting.
const BACKOFF: Policy = Policy::doubling(Duration::from_millis(200), Duration::from_secs(2));

/// Never returns; safe to drop.
pub async fn run(volumes: &Volumes) {
    let mut checks = Workers::new(Activity::VolumeOperations, BACKOFF);
    let mut trials = Workers::new(Activity::VolumeOperations, BACKOFF);
    let rejections = Rejections::default();
    let observe = |checks: &mut Workers<Owner, PathWorker>,
                   trials: &mut Workers<String, TrialWorker>,
                   task: &Task,
                   is_new_watch: bool| {
        if path_check::is_unchecked(task) {
            rejections.note(task);
            if !path_check::is_on_trial(task) {
                let worker = TrialWorker { store: volumes.store.clone(), id: task.id.clone() };
                trials.wake(task.id.clone(), |_| worker);
            }
        // A worker's own writes must not wake it.
        } else if is_held(task)
            && (is_new_watch || path_check::is_requested(task))
            && let Some(owner) = owner(&volumes.store.view(), task)
        {
            let (volumes, rejections) = (volumes.clone(), rejections.clone());
            checks.wake(owner.clone(), |_| PathWorker { volumes, rejections, owner });
        }
    };
    loop {
        let (view, mut changes) = volumes.store.watch(Selector::kinds(&[Kind::Task]));
        view.all::<Task>().for_each(|task| observe(&mut checks, &mut trials, task, true));
        drop(view);
        loop {
            tokio::select! {
                commit = changes.next() => {
                    let Ok(commit) = commit else { break };
                    for event in &commit.events {
                        if let Event::Task(Change { new: Some(task), .. }) = event {
                            observe(&mut checks, &mut trials, task, false);
                        }
                    }
                }
                _ = checks.next_ended() => {}
                _ = trials.next_ended() => {}
            }
        }
    }
}

/// Whether the task has a request or an answer, and is not assigned yet.
fn is_held(task: &Task) -> bool {
    state(task) == TaskState::Pending as i32 && is_alive(task) && path_check::node(task).is_some()
}

fn owner(tables: &Tables, task: &Task) -> Option<Owner> {
    tables.get_text::<Service>(&task.service_id).map(|service| Owner::of(service))
}
