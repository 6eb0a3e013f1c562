//! Gives starting tasks time to finish before a stock manager leads.
//!
//! A new stock leader changes all tasks that have a network. That can interrupt a start: the engine
//! then skips the health check, and never publishes the task's name. Skep protects the tasks that
//! it has started itself, but nothing records which those are.

use std::{collections::BTreeSet, time::Duration};

use skep_ctl_base::errors::{Failure, one_line};
use skep_ctl_operations::task;
use skep_diagnosis::finding::command;
use skep_objects::task::{is_wanted, state};
use skep_proto::swarmkit::{Task, TaskState, list_tasks_request::Filters};
use tokio::time::Instant;

use super::Runner;
use crate::{
    observe::{Kind, SwarmView},
    plan::{Direction, Step},
};

/// Docker's first health check comes after 30 s by default. A task may also never get healthy, and
/// that must not close the way back.
const START_TIMEOUT: Duration = Duration::from_secs(35);

impl Runner {
    pub(super) fn is_handover_to_stock(&self, step: &Step, view: &SwarmView) -> bool {
        let Step::Lead(id) = step else { return false };
        self.wanted.direction == Direction::Undo
            && view.node(id).is_some_and(|node| node.kind == Kind::Stock)
    }

    /// Waits for the tasks that are starting. After `START_TIMEOUT`, warns of the services whose
    /// tasks are still starting.
    pub(super) async fn wait_for_starting_tasks(&mut self) -> Result<(), Failure> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let tasks = match task::list(&self.session.connection, Filters::default()).await {
                Ok(tasks) => tasks,
                Err(failure) => {
                    self.handle_failure(&failure).await?;
                    continue;
                }
            };
            let services = starting_services(&tasks);
            if services.is_empty() || Instant::now() >= deadline {
                services.into_iter().for_each(warn);
                return Ok(());
            }
            // This wait has its own timeout.
            if self.told.insert("starting tasks".into()) {
                self.session.output.line("  waiting for tasks that are starting")?;
            }
            self.progress_timeout.progress();
            self.progress_timeout.pause().await?;
        }
    }
}

fn starting_services(tasks: &[Task]) -> BTreeSet<&str> {
    let at_risk = tasks.iter().filter(|task| {
        is_wanted(task) && state(task) == TaskState::Starting as i32 && !task.networks.is_empty()
    });
    at_risk.filter_map(|task| Some(task.service_annotations.as_ref()?.name.as_str())).collect()
}

fn warn(service: &str) {
    let replace = command(["docker", "service", "update", "--force", service]);
    let text = format!(
        "a task of {service} is still starting, and a stock leader may interrupt that. If its name \
         does not resolve once it is healthy, run: {replace}"
    );
    eprintln!("Warning: {}", one_line(&text));
}
