//! What the tasks show that have got a node without a check.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use skep_objects::host_paths::lacked_path;
use skep_proto::swarmkit::{Service, Task};
use skep_scheduler::{data, path_check};
use skep_store::{Store, Tx};
use skep_work::{Failure, Next, Worker};
use tokio::time::Instant;

use crate::error::Result;

/// After this time a node gets another trial: somebody may have created the path.
const REJECTION_TIME: Duration = Duration::from_secs(10 * 60);
/// Bounds the memory. A rejection that is forgotten costs one more trial.
const REJECTIONS_MAX: usize = 10_000;

/// A service, the version of its spec, and a node.
type Trial = (String, Option<u64>, String);

/// The nodes whose engines have rejected tasks. The history of a slot is too short to tell them.
#[derive(Clone, Default)]
pub struct Rejections(Arc<Mutex<HashMap<Trial, (String, Instant)>>>);

impl Rejections {
    pub fn note(&self, task: &Task) {
        if !lacked_path(task) {
            return;
        }
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= REJECTIONS_MAX {
            all.clear();
        }
        let key = trial(task, &task.node_id);
        // A task changes again when it is replaced.
        if all.get(&key).is_none_or(|(id, _)| *id != task.id) {
            all.insert(key, (task.id.clone(), Instant::now()));
        }
    }

    /// Whether the node has recently rejected a task with the same spec.
    pub fn has(&self, task: &Task, node_id: &str) -> bool {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&trial(task, node_id)).is_some_and(|(_, at)| at.elapsed() < REJECTION_TIME)
    }
}

fn trial(task: &Task, node_id: &str) -> Trial {
    (task.service_id.clone(), task.spec_version.map(|version| version.index), node_id.to_owned())
}

/// Records the data of a task whose engine has accepted its paths.
pub struct TrialWorker {
    pub store: Store,
    pub id: String,
}

impl Worker for TrialWorker {
    fn subject(&self) -> String {
        format!("task {}", self.id)
    }

    async fn pass(&mut self) -> std::result::Result<Next, Failure> {
        let recorded = self.store.update(|tx| record(tx, &self.id)).await;
        recorded
            .map_err(|error| Failure::new("cannot record the data of a task; retrying", error))?;
        Ok(Next::Gone)
    }
}

fn record(tx: &mut Tx, id: &str) -> Result<()> {
    let task = tx.get_text::<Task>(id).filter(|task| path_check::is_unchecked(task)).cloned();
    let Some(task) = task else { return Ok(()) };
    let service = tx.get_text::<Service>(&task.service_id).cloned();
    if let (Some(service), Ok(node)) = (service, task.node_id.parse()) {
        // The slot may have been released or moved since.
        let unassigned = Task { node_id: String::new(), ..Task::clone(&task) };
        let required = data::node_without_label(tx, &service, &unassigned);
        if required.is_ok_and(|required| required.is_none_or(|required| required == node)) {
            data::record(tx, &service, &task, node)?;
        }
    }
    let mut task = Task::clone(&task);
    path_check::clear(&mut task);
    tx.update(task)?;
    Ok(())
}
