//! Follows which containers run on the engine, and deals with those of tasks that should not.
//!
//! The leader knows which tasks have ended, so it gets the list, and names the strays. Two kinds
//! are evident here, and are stopped also without a leader: a real container whose holder has
//! ended, and an old container that was started again beside the next one of its slot. `replaced`
//! keeps most of those from starting.

mod replaced;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures::StreamExt as _;
use serde_json::json;
use skep_docker_client::{ContainerSummary, Engine, TASK_LABEL};
use skep_objects::task::stop_time::ENGINE_DEFAULT;
use skep_proto::skep::{ContainerAccess, NodeReport, RunningTasks};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tonic::Status;
use tracing::debug;

use crate::{
    local_engine::unit,
    net_namespace::on_new_thread,
    stops::{Stops, StrayStop},
};

/// The delay before the engine is asked again after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The pause after a search is this many times as long as the search, so that a burst of events
/// leaves the engine time for its work. It has an upper limit, because an engine can stall.
const PAUSE_FACTOR: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// The most events that one search covers.
const EVENTS_MAX: usize = 1_000;
/// The engine's label with the name of a task's container: that of its slot, a dot, and its ID.
const TASK_NAME_LABEL: &str = "com.docker.swarm.task.name";

/// The result of the last search.
#[derive(Default)]
pub struct Found {
    /// The containers that run, are paused, or have not started yet.
    pub containers: Vec<ContainerSummary>,
    running_tasks: Option<RunningTasks>,
}

/// The search for strays on one engine.
pub struct Strays {
    pub stops: Stops,
    docker: Engine,
    access: ContainerAccess,
    found: watch::Sender<Arc<Found>>,
}

impl Strays {
    pub fn new(engine: Engine, access: ContainerAccess) -> Strays {
        Strays {
            stops: Stops::new(engine.clone()),
            docker: engine,
            access,
            found: watch::Sender::default(),
        }
    }

    pub fn watch(&self) -> watch::Receiver<Arc<Found>> {
        self.found.subscribe()
    }

    /// Keeps the running tasks in the node's report. Never returns; safe to drop.
    pub async fn report(&self, report: watch::Sender<NodeReport>) {
        let mut found = self.watch();
        found.mark_changed();
        while found.changed().await.is_ok() {
            let running = found.borrow_and_update().running_tasks.clone();
            report.send_if_modified(|report| {
                std::mem::replace(&mut report.running_tasks, running) != report.running_tasks
            });
        }
    }

    /// Searches at the start, and after each change of a container. Never returns; safe to drop.
    /// `run` is the machine's `/run`.
    pub async fn run(&self, run: &Path) {
        let actions = ["create", "start", "restart", "die", "rename"];
        loop {
            if !self.is_engine_stopped().await
                && let Ok(changes) = self.docker.changes(&json!({ "event": actions })).await
            {
                // One search covers all events that have arrived.
                let mut changes = pin!(changes.ready_chunks(EVENTS_MAX));
                loop {
                    let started = Instant::now();
                    if let Err(error) = self.search(run).await {
                        debug!(%error, "cannot look for stray containers");
                        break;
                    }
                    sleep(PAUSE_MAX.min(started.elapsed() * PAUSE_FACTOR)).await;
                    if changes.next().await.is_none() {
                        break;
                    }
                }
            }
            self.found.send_replace(Arc::default());
            sleep(RETRY_DELAY).await;
        }
    }

    /// A request would start an engine that is being stopped.
    async fn is_engine_stopped(&self) -> bool {
        unit::is_stopped(self.docker.socket()).await
    }

    async fn search(&self, run: &Path) -> anyhow::Result<()> {
        // Most machines never run a holder.
        let has_holders = run.join(skep_holder::TASKS).exists();
        if self.access == ContainerAccess::None && !has_holders || self.is_engine_stopped().await {
            return Ok(());
        }
        let filters = json!({ "status": ["created", "running", "paused"] });
        let containers = self.docker.containers(&filters).await?;
        let running =
            Vec::from_iter(containers.iter().filter(|it| it.is_task() && it.is_running()));

        let orphans = orphans(&running);
        orphans.iter().for_each(|task_id| self.stop(task_id, StrayStop::Within(ENGINE_DEFAULT)));
        let has_orphans = !orphans.is_empty();

        let mut running_tasks = None;
        if self.access == ContainerAccess::All {
            self.kill_reruns(&running).await?;
            running_tasks = Some(self.running_tasks(&running).await?);
        }
        if self.access != ContainerAccess::None {
            self.found.send_replace(Arc::new(Found { containers, running_tasks }));
        }
        if self.access == ContainerAccess::All {
            let found = Arc::clone(&self.found.borrow());
            replaced::prevent_starts(&self.docker, &found.containers).await?;
        }

        // The end of the last orphan causes another search.
        if has_holders && !has_orphans {
            let (socket, run) = (self.docker.socket().to_owned(), run.to_owned());
            on_new_thread(move || skep_holder::remove_orphans(&socket, &run)).await.flatten()?;
        }
        Ok(())
    }

    /// Kills each container that was started again beside a later one of its slot.
    async fn kill_reruns(&self, running: &[&ContainerSummary]) -> Result<(), Status> {
        let mut slots = BTreeMap::<&str, Vec<&ContainerSummary>>::new();
        for container in running {
            if let Some(slot) = slot(container) {
                slots.entry(slot).or_default().push(container);
            }
        }

        for containers in slots.into_values().filter(|containers| containers.len() > 1) {
            let mut runs = Vec::new();
            for container in containers {
                runs.extend(container.task_id().zip(self.stops.running(&container.id).await?));
            }
            for (task_id, run) in &runs {
                if runs.iter().any(|(_, other)| run.is_rerun_beside(other)) {
                    self.stop(task_id, StrayStop::Kill);
                }
            }
        }
        Ok(())
    }

    /// Lists the tasks for the leader. An engine misses the exit of a container that is restarted
    /// while it waits for its health, so only the event tells of that.
    async fn running_tasks(&self, running: &[&ContainerSummary]) -> Result<RunningTasks, Status> {
        let ids = BTreeSet::from_iter(running.iter().filter_map(|container| container.task_id()));
        let restarts = self.docker.past_events(&json!({ "event": ["restart"] })).await?;

        let known =
            self.found.borrow().running_tasks.clone().unwrap_or_default().restarted_task_ids;
        let new = restarts.iter().filter_map(|event| event.actor.attributes.get(TASK_LABEL));
        let restarted = BTreeSet::from_iter(known.iter().chain(new).map(String::as_str));
        Ok(RunningTasks {
            restarted_task_ids: ids.intersection(&restarted).map(|id| (*id).to_owned()).collect(),
            task_ids: ids.into_iter().map(str::to_owned).collect(),
        })
    }

    /// Stops the containers of a task in the background, because that can take minutes.
    fn stop(&self, task_id: &str, how: StrayStop) {
        let (stops, task_id) = (self.stops.clone(), task_id.to_owned());
        tokio::spawn(async move {
            if let Err(error) = stops.stop_stray(&task_id, how).await {
                debug!(task = task_id, %error, "cannot stop a stray container");
            }
        });
    }
}

/// Returns the slot of a container that an engine has created for a task.
fn slot(container: &ContainerSummary) -> Option<&str> {
    let name = container.label(TASK_NAME_LABEL).filter(|_| !container.is_real())?;
    Some(name.rsplit_once('.')?.0)
}

/// Returns the tasks that have a real container, but no holder.
fn orphans<'c>(running: &[&'c ContainerSummary]) -> BTreeSet<&'c str> {
    let tasks = |is_real: bool| {
        let containers = running.iter().filter(|container| container.is_real() == is_real);
        BTreeSet::from_iter(containers.filter_map(|container| container.task_id()))
    };
    &tasks(true) - &tasks(false)
}
