//! Lets the waiting tasks of data groups follow their group. Its node also depends on the tasks and
//! specs of other services, whose changes the scheduler does not connect with a waiting task.

use std::{sync::Arc, time::Duration};

use skep_objects::{data_group::is_of_member, data_wait::WAITING_FOR_GROUP, task::is_alive};
use skep_orchestrator::pins::update_task;
use skep_proto::{
    sticky::pinned_node,
    swarmkit::{Service, Task, TaskState},
};
use skep_resources::RecordError;
use skep_scheduler::{data::node_without_label, path_check};
use skep_store::{By, Store, Tables, Tx};
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(2);

/// Never returns; safe to drop.
pub async fn run(store: &Store) {
    loop {
        sleep(INTERVAL).await;
        let view = store.view();
        let pending = view.find::<Task>(By::TaskState(TaskState::Pending));
        let members: Vec<Arc<Task>> = pending.filter(|task| is_of_member(task)).cloned().collect();
        if members.is_empty() {
            let version = view.version();
            drop(view);
            store.changed_since(version).await;
            continue;
        }
        let outdated = skep_host::spawn_blocking(move || {
            let outdated = members.iter().filter(|task| is_outdated(&view, task));
            Vec::from_iter(outdated.map(|task| task.id.clone()))
        });
        // The next pass repeats the writes that fail.
        store.batch(outdated.await.unwrap_or_default(), update).await;
    }
}

fn update(tx: &mut Tx, id: String) -> Result<(), RecordError> {
    let task = tx.get_text::<Task>(&id).filter(|task| is_outdated(tx, task)).cloned();
    task.map_or(Ok(()), |task| update_task(tx, &task))
}

fn is_outdated(tables: &Tables, task: &Task) -> bool {
    let service = tables.get_text::<Service>(&task.service_id);
    let Some(service) = service.filter(|_| is_alive(task) && task.node_id.is_empty()) else {
        return false;
    };
    let error = task.status.as_ref().map_or("", |status| &status.err);
    match node_without_label(tables, service, task) {
        Err(wait) => error.starts_with(WAITING_FOR_GROUP) && error != wait.to_string(),
        Ok(_) if error.starts_with(WAITING_FOR_GROUP) => true,
        // The check of its host paths has chosen its node, and looks at it again.
        Ok(None) if path_check::node(task).is_some() => false,
        Ok(node) => node != pinned_node(task),
    }
}
