//! Remembers the nodes that have got a task without a check, and lacked its host paths.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use skep_objects::volumes::host_paths::lacked_path;
use skep_placement::Question;
use skep_proto::swarmkit::Task;
use tokio::time::Instant;

/// How long a node's rejection is remembered. After that the node is tried again, because somebody
/// may have created the path.
const REJECTION_TIME: Duration = Duration::from_secs(10 * 60);
/// The maximum number of remembered rejections, to bound memory. Forgetting one costs one more
/// trial.
const REJECTIONS_MAX: usize = 10_000;

/// A service, the version of its spec, and a node.
type Trial = (String, Option<u64>, String);

/// The nodes whose engines have rejected tasks. The history of a slot is too short to tell them.
#[derive(Clone, Default)]
pub struct Rejections(Arc<Mutex<HashMap<Trial, (String, Instant)>>>);

impl Rejections {
    pub fn note(&self, task: &Task) {
        if !(Question::Paths.was_skipped(task) && lacked_path(task)) {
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
