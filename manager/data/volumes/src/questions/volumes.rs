//! Checks the data for each task that the scheduler holds for it.
//!
//! If the node does not answer in time, the task starts by what its pins already say. Otherwise a
//! stopped `skepd` would keep a crashed database down.

use std::time::Duration;

use futures::future::try_join_all;
use skep_deployer::revision::files::{self, Running};
use skep_objects::{labels, names, task::is_alive};
use skep_placement::{Question, pins_to_check};
use skep_proto::{
    ids::NodeId,
    swarmkit::{Service, Task},
};
use skep_store::{Tables, Tx};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::warn;

use super::Answerer;
use crate::{error::Result, identity::Checked, operation::tasks_on};

/// How long a node may take to answer if it has the container of an earlier task, which prevents
/// the removal of the volume. It is shorter than the default restart delay.
const RESTART_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node may take to answer if it has no container of an earlier task. This is long
/// enough for a restart of `skepd`.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a task waits for the files of its revision. A node changes them within a second or two.
const FILES_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(200);

impl Answerer {
    pub(super) async fn answer_volumes(&self, id: &str) -> Result<()> {
        let view = self.volumes.store.view();
        let Some((task, node)) = request(&view, id) else { return Ok(()) };
        let names = pins_to_check(&view, task, node);
        let is_restart = tasks_on(&view, &names, node.as_str()).any(|other| other.id != task.id);
        let task_name = names::task(task);
        let has_files = files::label(task.spec.as_deref()).is_some();
        let service = view.get_text::<Service>(&task.service_id);
        let stack = service.and_then(|service| labels::stack(service)).map(str::to_owned);
        drop(view);

        if has_files && let Some(stack) = stack {
            // A volume that cannot get the files must not keep the task down.
            let _ = timeout(FILES_TIMEOUT, self.until_files_follow(&stack, &names)).await;
        }
        let deadline = Instant::now() + if is_restart { RESTART_TIMEOUT } else { START_TIMEOUT };

        let checks = names.iter().map(|name| self.until_answered(name, node));
        let has_answered =
            timeout_at(deadline, try_join_all(checks)).await.ok().transpose()?.is_some();
        if !has_answered {
            warn!(task = task_name, ?names, "the node has not identified the data of a task");
        }
        let answer = |tx: &mut Tx| -> Result<()> {
            if let Some((task, _)) = request(tx, id).filter(|(_, current)| *current == node) {
                let mut task = task.clone();
                Question::Volumes.answer(&mut task, node, has_answered, tx.now());
                tx.update(task)?;
            }
            Ok(())
        };
        Ok(self.volumes.store.update(answer).await?)
    }

    /// Waits until the volumes have the files of the revision that their services have returned to.
    async fn until_files_follow(&self, stack: &str, names: &[String]) {
        while files::due(&self.volumes.store.view(), stack, Running::Continues)
            .is_ok_and(|due| due.iter().any(|list| names.contains(&list.volume)))
        {
            sleep(RETRY_DELAY).await;
        }
    }

    async fn until_answered(&self, name: &str, node: NodeId) -> Result<()> {
        while self.volumes.check_data(name, node.as_str()).await? == Checked::NoAnswer {
            sleep(RETRY_DELAY).await;
        }
        Ok(())
    }
}

fn request<'t>(tables: &'t Tables, id: &str) -> Option<(&'t Task, NodeId)> {
    let task = tables.get_text::<Task>(id).filter(|task| is_alive(task))?;
    Some((task, Question::Volumes.open(task)?))
}
