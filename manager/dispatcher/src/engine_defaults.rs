//! What a task gets only in its assignment, because the defaults of its engine would harm it. An
//! engine reads this when it creates the container, so nothing that runs is restarted.

use skep_objects::stop_time::{self, StopTime};
use skep_proto::{
    pairing::{UNLIMITED_LOGS_LABEL, label},
    swarmkit::{Driver, Node, Task},
};
use skep_store::Tables;

/// The limits of Docker's driver `local`. With `json-file`, tools that read the files still work.
const LOG_OPTIONS: [(&str, &str); 2] = [("max-size", "20m"), ("max-file", "5")];

/// Limits the task's log, unless the service, the swarm or the engine has its own setting.
pub fn rotate_log(tables: &Tables, task: &mut Task) {
    let node = || tables.get_text::<Node>(&task.node_id);
    if task.log_driver.is_none()
        && node().is_some_and(|node| label(node, UNLIMITED_LOGS_LABEL).is_some())
    {
        let options = LOG_OPTIONS.map(|(name, value)| (name.to_owned(), value.to_owned()));
        task.log_driver = Some(Driver { name: "json-file".to_owned(), options: options.into() });
    }
}

/// Writes the time that the task needs to stop on its container.
pub fn add_stop_time(task: &mut Task) {
    if let Some(time) = task.spec.as_deref().and_then(StopTime::of)
        && let Some(container) = task.spec.as_mut().and_then(|spec| spec.container_mut())
    {
        container.labels.insert(stop_time::LABEL.to_owned(), time.to_string());
    }
}
