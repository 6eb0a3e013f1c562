//! Warns of tasks that were killed while a command waited, because they did not stop in time.

use skep_ctl_base::errors::one_line;
use skep_objects::{stop_time::kill_error, volumes::service_name};
use skep_proto::swarmkit::Task;

/// Returns the warning for a task that was killed after its grace period.
pub fn kill_warning(task: &Task) -> Option<String> {
    let status = task.status.as_ref()?;
    let error = kill_error(task, status).filter(|error| *error == status.err)?;
    Some(one_line(&format!(
        "a task of {} was {error}, so it may not have saved its data; handle its stop signal, or \
         give it a longer grace period",
        service_name(task)
    )))
}
