//! Finds the containers that are no tasks, and write to the data of one.
//!
//! A writable mount proves nothing, because many backup programs have one. So the `suspects` are
//! watched for `writes`. Only a copy that Compose has started of the same service counts at once.

mod suspects;
mod writes;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use skep_host::spawn_blocking;
use skep_proto::skep::NodeReport;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tracing::debug;

use self::{
    suspects::{Suspect, copies, suspects},
    writes::Writes,
};
use crate::{stops::Stops, strays::Found};

/// The interval between two looks at the writes, while there are suspects.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long another program counts after its last write. The task's own image counts while it runs,
/// because an idle database is as dangerous as a busy one.
const WRITE_MEMORY: Duration = Duration::from_secs(3600);
/// Each watch takes one of the user's 128 fanotify groups.
const WATCHES_MAX: usize = 50;

/// What is known of a suspect's writes to one piece of data.
#[derive(Default)]
struct Watch {
    /// The process whose mount is watched. A restart brings another one.
    pid: u32,
    writes: Option<Arc<Writes>>,
    written_at: Option<Instant>,
}

/// Keeps the foreign writers in the node's report. Never returns; safe to drop.
pub async fn run(
    stops: &Stops,
    mut found: watch::Receiver<Arc<Found>>,
    report: watch::Sender<NodeReport>,
) {
    let mut watches = BTreeMap::<(String, String), Watch>::new();
    loop {
        let latest = Arc::clone(&found.borrow_and_update());
        let containers = &latest.containers;
        let (suspects, copies) = (suspects(containers), copies(containers));

        // A watch outlasts the moments in which the service has no container.
        let runs = |id: &str| containers.iter().any(|it| it.id == id && it.is_running());
        watches.retain(|(container_id, _), _| runs(container_id));
        for suspect in &suspects {
            if watches.len() < WATCHES_MAX || watches.contains_key(&suspect.key()) {
                watches.entry(suspect.key()).or_default().follow(stops, suspect).await;
            }
        }

        loop {
            for watch in watches.values_mut() {
                watch.poll().await;
            }
            let writing = suspects.iter().filter(|suspect| has_written(suspect, &watches));
            let writers = Vec::from_iter(writing.map(|it| &it.writer).chain(&copies).cloned());
            report.send_if_modified(|report| {
                std::mem::replace(&mut report.foreign_writers, writers) != report.foreign_writers
            });

            let interval = if watches.is_empty() { Duration::MAX } else { POLL_INTERVAL };
            if timeout(interval, found.changed()).await.is_ok() {
                break;
            }
        }
    }
}

fn has_written(suspect: &Suspect, watches: &BTreeMap<(String, String), Watch>) -> bool {
    let written_at = watches.get(&suspect.key()).and_then(|watch| watch.written_at);
    written_at.is_some_and(|at| suspect.has_same_image || at.elapsed() < WRITE_MEMORY)
}

impl Watch {
    /// Watches the mount of the container's present process.
    async fn follow(&mut self, stops: &Stops, suspect: &Suspect) {
        if self.writes.as_ref().is_some_and(|writes| writes.is_process_alive()) {
            return;
        }
        let Ok(Some(run)) = stops.running(&suspect.container_id).await else { return };
        if std::mem::replace(&mut self.pid, run.state.pid) == run.state.pid {
            return;
        }
        let (id, path) = (suspect.container_id.clone(), suspect.path.clone());
        match spawn_blocking(move || Writes::watch(&id, run.state.pid, &path)).await {
            Ok(Ok(writes)) => self.writes = Some(Arc::new(writes)),
            Ok(Err(error)) => debug!(suspect.container_id, %error, "cannot watch its writes"),
            Err(_) => {}
        }
    }

    async fn poll(&mut self) {
        let Some(writes) = self.writes.clone() else { return };
        if spawn_blocking(move || writes.has_new()).await.unwrap_or_default() {
            self.written_at = Some(Instant::now());
        }
    }
}
