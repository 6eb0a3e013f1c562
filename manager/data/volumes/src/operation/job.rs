//! Jobs with the label `skep.stop-volume-users`. The scheduler holds their tasks until an operation
//! has locked the volumes for them.

use std::{collections::BTreeSet, time::Duration};

use skep_objects::{
    labels,
    settings::ServiceSettings,
    task::{containers::tasks_of, id, is_alive, is_on_worker},
    volumes::of_task,
};
use skep_placement::{
    DataWait, Question, Subject, check_locks, existing::nodes_in_use, locate, pins,
    update_waiting_tasks, waits_for_data,
};
use skep_proto::{
    ids::{NodeId, TaskId},
    skep::{
        VolumeOperation,
        volume_operation::{Kind, Phase},
    },
    sticky::required_node,
    swarmkit::{Service, Task},
};
use skep_records::volumes::active_operation;
use skep_store::{Store, Tables, Tx};
use skep_work::{Failure, Next, Worker};
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::{
    kills,
    steps::{IDLE_INTERVAL, Runner},
    transitions,
};
use crate::{error::Result, plan, runner::Steps as _};

/// How long a job may take to stop after it has exceeded its time limit.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the tasks that the scheduler holds back because their job stops the users of a volume or
/// makes a backup.
pub fn waiting_tasks(tables: &Tables) -> BTreeSet<TaskId> {
    let has_label = |service: &Service| {
        [labels::STOP_VOLUME_USERS, labels::BACKUP].iter().any(|label| labels::has(service, label))
    };
    let jobs = tables.all::<Service>().filter(|service| has_label(service));
    let tasks = jobs.flat_map(|job| tasks_of(tables, job));
    let waiting = tasks.filter(|task| is_alive(task) && waits_for_data(task));
    waiting.filter(|task| Question::Volumes.open(task).is_none()).filter_map(id).collect()
}

/// Creates the operation that a job's task waits for. Also has the scheduler look again at a task
/// whose volumes were not found before.
pub struct WaitingTask {
    pub store: Store,
    pub id: TaskId,
}

impl Worker for WaitingTask {
    fn subject(&self) -> String {
        format!("task {}", self.id)
    }

    async fn pass(&mut self) -> std::result::Result<Next, Failure> {
        let created = self.store.update(|tx| create_operation(tx, self.id)).await;
        created
            .map_err(|error| Failure::new("cannot lock the volumes of a job; retrying", error))?;
        Ok(Next::OnChange)
    }
}

fn create_operation(tx: &mut Tx, id: TaskId) -> Result<()> {
    let Some(task) = tx.get::<Task>(&id).filter(|task| is_alive(task) && waits_for_data(task))
    else {
        return Ok(());
    };
    let Some(job) = tx.get_text::<Service>(&task.service_id) else { return Ok(()) };
    let Ok(Some(node)) = locate(tx, Subject::Task(job, task)) else { return Ok(()) };
    let names: Vec<String> = of_task(task).into_iter().map(|volume| volume.name).collect();
    match check_locks(tx, job, task, node) {
        Ok(()) => Ok(update_waiting_tasks(tx, &names)?),
        Err(DataWait::InUse(node))
            if names.iter().all(|name| active_operation(tx, name).is_none()) =>
        {
            if let Some(why) = kills::of_last_run(tx, job) {
                return transitions::reject_tasks(tx, &[id], why);
            }
            let limit = ServiceSettings::of_service(job).stop_volume_users.get();
            let mut operation = VolumeOperation {
                job_id: job.id.clone(),
                max_downtime: limit.and_then(|limit| limit.try_into().ok()),
                ..plan::new(tx, Kind::Job, shared(tx, names, node), node.as_str())
            };
            plan::create(tx, &mut operation)
        }
        Err(_) => Ok(()),
    }
}

/// Returns the volumes in `names` that other tasks may use, or else only the first one. This keeps
/// a job's cache volume from being pinned.
fn shared(tables: &Tables, mut names: Vec<String>, node: NodeId) -> Vec<String> {
    let first = Vec::from_iter(names.first().cloned());
    names.retain(|name| {
        pins::is_pinned_on(tables, name, node.as_str())
            || nodes_in_use(tables, name).contains(node.as_str())
    });
    if names.is_empty() { first } else { names }
}

impl Runner {
    pub(super) async fn run_job(&mut self) -> Result<()> {
        let job_id = self.operation.job_id.clone();
        // Such a job also works on a node without skepd. Then the engine pulls after the stop.
        if self.operation.phase() == Phase::Preparing
            && let Err(error) = self.pull_images(|user| user.service.id == job_id).await
        {
            debug!(%error, "cannot pull the image of a job in advance");
        }
        if self.has_job_tasks() {
            self.stop_tasks().await?;
        }
        self.deadline()
            .await?
            .limit(async {
                while self.has_job_tasks() {
                    sleep(IDLE_INTERVAL).await;
                }
                Ok(())
            })
            .await?;
        self.accept_restored().await
    }

    fn has_job_tasks(&self) -> bool {
        let (view, operation) = (self.volumes.store.view(), &self.operation);
        // The job may have been removed.
        let is_stopping = |task: &Task| task.service_id == operation.job_id && is_on_worker(task);
        !alive_tasks(&view, operation, |_| true).is_empty()
            || super::tasks_on(&view, &operation.volumes, &operation.node_id).any(is_stopping)
    }

    /// Stops the job's tasks. Their replacements are held, and fail with the operation.
    pub(super) async fn stop_job(&mut self) -> Result<()> {
        let was_running = self.write(|tx, operation| {
            if operation.phase() != Phase::Stopped {
                return Ok(false);
            }
            let running = alive_tasks(tx, operation, is_on_worker);
            transitions::lock(tx, operation, "")?;
            transitions::replace_tasks(tx, &running, &operation.purpose()).map(|()| true)
        });
        if was_running.await? {
            // The services start again in any case.
            let _ = timeout(STOP_TIMEOUT, self.until_stopped()).await;
        }
        Ok(())
    }
}

/// Fails the run of a job whose operation has failed before the job's end.
pub fn fail_waiting_tasks(tx: &mut Tx, operation: &VolumeOperation, why: &str) -> Result<()> {
    if operation.phase() == Phase::Starting {
        return Ok(());
    }
    let waiting = alive_tasks(tx, operation, |task| !is_on_worker(task));
    transitions::reject_tasks(tx, &waiting, why.to_owned())
}

/// Returns the live tasks of the operation's job that must run on the operation's node and satisfy
/// `counts`.
fn alive_tasks(
    tables: &Tables,
    operation: &VolumeOperation,
    counts: fn(&Task) -> bool,
) -> Vec<TaskId> {
    let tasks = tables
        .get_text::<Service>(&operation.job_id)
        .into_iter()
        .flat_map(|job| tasks_of(tables, job));
    let is_here =
        |task: &Task| required_node(task).is_some_and(|node| node.as_str() == operation.node_id);
    tasks.filter(|task| is_alive(task) && is_here(task) && counts(task)).filter_map(id).collect()
}
