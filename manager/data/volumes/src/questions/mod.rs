//! Answers each [`Question`] with which the scheduler holds a task.
//!
//! `paths` asks nodes for host paths (`survey`), and `rejections` learns from the tasks on nodes
//! that cannot be asked. `volumes` has a node identify the data of its pinned volumes.

mod paths;
mod rejections;
pub mod survey;
mod volumes;

use skep_placement::{
    Question, WaitKind,
    paths::{is_held, is_on_trial},
    record,
};
use skep_proto::swarmkit::Task;
use skep_store::{Change, Event, Kind, Selector, Store};
use skep_work::{Activity, Failure, Next, Worker, Workers};

use self::{paths::Owner, rejections::Rejections};
use crate::{Volumes, error::Result, identity::BACKOFF};

/// The job of one worker. Tasks are given by their IDs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Paths(Owner),
    Volumes(String),
    /// Records the data of a task that has started on a node that could not be asked.
    PassedTrial(String),
}

/// Handles the tasks that are waiting for a node's answer about their data. Never returns, and is
/// safe to drop.
pub async fn run(volumes: &Volumes) {
    let mut workers = Workers::new(Activity::VolumeOperations, BACKOFF);
    let rejections = Rejections::default();
    let observe = |workers: &mut Workers<Work, Answerer>, task: &Task, is_new_watch: bool| {
        rejections.note(task);
        for work in due(&volumes.store, task, is_new_watch) {
            let rejections = rejections.clone();
            workers.wake(work.clone(), |_| Answerer { volumes: volumes.clone(), rejections, work });
        }
    };
    loop {
        let (view, mut changes) = volumes.store.watch(Selector::kinds(&[Kind::Task]));
        view.all::<Task>().for_each(|task| observe(&mut workers, task, true));
        drop(view);
        loop {
            tokio::select! {
                commit = changes.next() => {
                    let Ok(commit) = commit else { break };
                    for event in &commit.events {
                        if let Event::Task(Change { new: Some(task), .. }) = event {
                            observe(&mut workers, task, false);
                        }
                    }
                }
                _ = workers.next_ended() => {}
            }
        }
    }
}

fn due(store: &Store, task: &Task, is_new_watch: bool) -> Vec<Work> {
    let mut due = Vec::new();
    // A worker's own writes must not wake it.
    if is_held(task) && (is_new_watch || WaitKind::of(task) == Some(WaitKind::CheckingPaths)) {
        due.extend(Owner::of(&store.view(), task).map(Work::Paths));
    }
    if Question::Paths.was_skipped(task) && !is_on_trial(task) {
        due.push(Work::PassedTrial(task.id.clone()));
    }
    due.extend(Question::Volumes.open(task).map(|_| Work::Volumes(task.id.clone())));
    due
}

struct Answerer {
    volumes: Volumes,
    rejections: Rejections,
    work: Work,
}

impl Worker for Answerer {
    fn subject(&self) -> String {
        match &self.work {
            Work::Paths(Owner::Service(name)) => format!("service {name}"),
            Work::Paths(Owner::Group { stack, name }) => {
                format!("data group {name} of stack {stack}")
            }
            Work::Volumes(id) | Work::PassedTrial(id) => format!("task {id}"),
        }
    }

    async fn pass(&mut self) -> std::result::Result<Next, Failure> {
        let next = self.answer().await;
        next.map_err(|error| Failure::new("cannot check the data of a task; retrying", error))
    }
}

impl Answerer {
    async fn answer(&self) -> Result<Next> {
        match &self.work {
            Work::Paths(owner) => return self.answer_paths(owner).await,
            Work::Volumes(id) => self.answer_volumes(id).await?,
            Work::PassedTrial(id) => {
                self.volumes.store.update(|tx| Ok(record::after_trial(tx, id)?)).await?
            }
        }
        Ok(Next::Gone)
    }
}
