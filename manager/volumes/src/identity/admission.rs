//! Checks the data for each task that the scheduler holds for it.
//!
//! If the node does not answer in time, the task starts by what its pins already say. Otherwise a
//! stopped `skepd` would keep a crashed database down.

use std::time::Duration;

use futures::future::try_join_all;
use skep_objects::{names, task::is_alive};
use skep_proto::{
    ids::{NodeId, TaskId},
    swarmkit::{Task, TaskState},
};
use skep_scheduler::data_check::{self, requested};
use skep_store::{By, Change, Event, Kind, Select, Selector, Tables, Tx};
use skep_work::{Activity, Failure, Next, Worker, Workers};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::warn;

use super::{BACKOFF, Checked};
use crate::{Volumes, error::Result, operation::tasks_on};

/// How long a node may take to answer if it has the container of an earlier task, which prevents
/// the removal of the volume. It is shorter than the default restart delay.
const RESTART_TIMEOUT: Duration = Duration::from_secs(2);
/// The same without such a container. That is enough for a restart of `skepd`.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(200);

pub async fn run(volumes: &Volumes) {
    let mut workers = Workers::new(Activity::VolumeOperations, BACKOFF);
    let wake = |workers: &mut Workers<TaskId, Admission>, task: &Task| {
        if let (Some(_), Ok(id)) = (requested(task), task.id.parse()) {
            workers.wake(id, |_| Admission { volumes: volumes.clone(), id });
        }
    };
    loop {
        let pending = || By::TaskState(TaskState::Pending);
        let select = Select { filters: vec![pending()], ..Select::kind(Kind::Task) };
        let (view, mut changes) = volumes.store.watch(Selector::any([select]));
        view.find::<Task>(pending()).for_each(|task| wake(&mut workers, task));
        drop(view);
        loop {
            tokio::select! {
                commit = changes.next() => {
                    let Ok(commit) = commit else { break };
                    for event in &commit.events {
                        if let Event::Task(Change { new: Some(task), .. }) = event {
                            wake(&mut workers, task);
                        }
                    }
                }
                _ = workers.next_ended() => {}
            }
        }
    }
}

struct Admission {
    volumes: Volumes,
    id: TaskId,
}

impl Worker for Admission {
    fn subject(&self) -> String {
        format!("task {}", self.id)
    }

    async fn pass(&mut self) -> std::result::Result<Next, Failure> {
        let admitted = self.admit().await;
        admitted
            .map_err(|error| Failure::new("cannot check the data of a task; retrying", error))?;
        Ok(Next::Gone)
    }
}

impl Admission {
    async fn admit(&self) -> Result<()> {
        let view = self.volumes.store.view();
        let Some((task, node)) = request(&view, self.id) else { return Ok(()) };
        let names =
            Vec::from_iter(data_check::pins(&view, task, node).into_iter().map(|pin| pin.name));
        let is_restart = tasks_on(&view, &names, node.as_str()).any(|other| other.id != task.id);
        let deadline = Instant::now() + if is_restart { RESTART_TIMEOUT } else { START_TIMEOUT };
        let task_name = names::task(task);
        drop(view);

        let checks = names.iter().map(|name| self.until_answered(name, node));
        let has_answered =
            timeout_at(deadline, try_join_all(checks)).await.ok().transpose()?.is_some();
        if !has_answered {
            warn!(task = task_name, ?names, "the node has not identified the data of a task");
        }
        let answer = |tx: &mut Tx| -> Result<()> {
            if request(tx, self.id).is_some_and(|(_, current)| current == node) {
                let now = tx.now();
                tx.modify::<Task>(&self.id, |task| {
                    data_check::answer(task, node, has_answered, now)
                })?;
            }
            Ok(())
        };
        Ok(self.volumes.store.update(answer).await?)
    }

    async fn until_answered(&self, name: &str, node: NodeId) -> Result<()> {
        while self.volumes.check_data(name, node.as_str()).await? == Checked::NoAnswer {
            sleep(RETRY_DELAY).await;
        }
        Ok(())
    }
}

fn request(tables: &Tables, id: TaskId) -> Option<(&Task, NodeId)> {
    let task = tables.get::<Task>(&id).filter(|task| is_alive(task))?;
    Some((task, requested(task)?))
}
