//! Lets the waiting tasks of data groups follow their group. Its node also depends on the tasks and
//! specs of other services, whose changes the scheduler does not connect with a waiting task.

use std::{sync::Arc, time::Duration};

use skep_objects::data_group::is_of_member;
use skep_placement::{follow_group, must_follow_group};
use skep_proto::swarmkit::{Task, TaskState};
use skep_store::{By, Store};
use skep_work::{Activity, Attempts};
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(2);

/// Never returns; safe to drop.
pub async fn run(store: &Store) {
    let mut attempts = Attempts::new(Activity::VolumeOperations, "data groups".to_owned());
    loop {
        sleep(INTERVAL).await;
        let view = store.view();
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
