//! Lets the waiting tasks of data groups follow their group. Its node also depends on the tasks and
//! specs of other services, whose changes the scheduler does not connect with a waiting task.

use std::{sync::Arc, time::Duration};

use skep_objects::volumes::data_group::{DataGroup, is_of_member};
use skep_placement::{follow_group, must_follow_group};
use skep_proto::swarmkit::{Service, Task, TaskState};
use skep_store::{By, Store, Tables};
use skep_work::{Activity, Attempts};
use tokio::time::{Instant, sleep};

use crate::task_scans;

const INTERVAL: Duration = Duration::from_secs(2);

/// Handles the tasks that wait for their data group. Never returns, and is safe to drop.
pub async fn run(store: &Store) {
    let mut attempts = Attempts::new(Activity::VolumeOperations, "data groups".to_owned());
    let mut scanned_at = Instant::now();
    loop {
        sleep(INTERVAL).await;
        let view = store.view();
        if !is_scan_due(&view, scanned_at.elapsed()) {
            continue;
        }
        scanned_at = Instant::now();
        let pending = view.find::<Task>(By::TaskState(TaskState::Pending));
        let members: Vec<Arc<Task>> = pending.filter(|task| is_of_member(task)).cloned().collect();
        if members.is_empty() {
            attempts.succeeded();
            let version = view.version();
            drop(view);
            store.changed_since(version).await;
            continue;
        }
        let outdated = skep_host::spawn_blocking(move || {
            let outdated = members.iter().filter(|task| must_follow_group(&view, task));
            Vec::from_iter(outdated.map(|task| task.id.clone()))
        });
        let written = store.batch(outdated.await.unwrap_or_default(), follow_group).await;
        attempts.ended("cannot update the tasks of a data group; retrying", written);
    }
}

/// Returns whether to scan the tasks now. If no service is in a data group, scans are less
/// frequent, because only the tasks of a former member can be waiting.
pub(crate) fn is_scan_due(tables: &Tables, since_last: Duration) -> bool {
    since_last >= task_scans::interval_min(tables.count::<Task>())
        || tables.all::<Service>().any(|service| DataGroup::of_service(service).is_some())
}
