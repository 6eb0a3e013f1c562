//! The host paths of tasks. The leader takes the [`request`] of a held task, asks nodes, and
//! decides by the [`rules`].
//!
//! A node without `skepd` cannot be asked, so it gets the task on trial. Nothing keeps the task's
//! slot on that node until the engine has accepted the paths.

use skep_objects::{
    task::{is_alive, state},
    volumes::host_paths::{self, HostPath, had_paths},
};
use skep_proto::swarmkit::{Service, Task, TaskState};
use skep_store::Tables;

use crate::{Members, Question};

pub mod request;
pub mod rules;
pub mod saved;

/// Returns the host paths that decide the node of a task. The first task of a data group decides
/// for all members, so it needs their paths too.
pub(crate) fn needed(tables: &Tables, service: &Service, task: &Task) -> Vec<HostPath> {
    let Some(spec) = &service.spec else { return Vec::new() };
    let own_paths = host_paths::of_task(spec, task.spec.as_deref());
    match Members::of(tables, spec).filter(|members| members.node(tables) == Ok(None)) {
        Some(members) => host_paths::merged(own_paths.into_iter().chain(members.host_paths())),
        None => own_paths,
    }
}

/// Whether it is still unknown if the task's node has its paths, or known that it has not.
pub fn is_on_trial(task: &Task) -> bool {
    Question::Paths.was_skipped(task) && !had_paths(task)
}

/// Returns whether the scheduler holds the task back for a check of its host paths: it is pending
/// and alive, and has the label of that check, answered or not.
pub fn is_held(task: &Task) -> bool {
    state(task) == TaskState::Pending as i32
        && is_alive(task)
        && Question::Paths.node(task).is_some()
}
