//! The one check for everything that enters a running container.
//!
//! What enters a container gets all that the container has. A task can be older than the spec of
//! its service, and have more, so the task's own spec is judged.

use skep_objects::{backups::BackupPolicy, labels::API_ROLE, quote::bare};
use skep_proto::{
    roles::Permission::{Administer, Deploy},
    skep::ContainerOperation,
    swarmkit::{Annotations, Service, ServiceSpec, Task},
};
use skep_records::proven_spec::containers_digest;
use skep_store::{Kind, Tables};

use crate::{
    Principal, Refusal, Scope, one_offs, scope::stack_of_task, spec::Checker,
    withdrawal::was_written_by_user,
};

/// A way into a container, with what has caused it.
#[derive(Clone, Copy, Debug)]
pub enum Entry<'e> {
    /// The call of a user who is no administrator.
    Call { user: &'e Principal, operation: ContainerOperation },
    /// The command of a backup. Whoever has written it into the service's label has caused it.
    Dump { command: &'e str },
}

/// Checks that the container of this task may be entered in this way.
pub fn check(tables: &Tables, task: &Task, entry: Entry<'_>) -> Result<(), Refusal> {
    match entry {
        Entry::Call { user, operation } => {
            call(&Scope { tables, principal: user }, task, operation)
        }
        Entry::Dump { command } => dump(tables, task, command),
    }
}

/// Whether a deployer of the task's stack could start it.
pub fn stays_in_stack(tables: &Tables, task: &Task) -> bool {
    stack_of_task(task).is_some_and(|stack| Checker::new(tables, stack).task(task).is_ok())
}

fn call(scope: &Scope<'_>, task: &Task, operation: ContainerOperation) -> Result<(), Refusal> {
    use ContainerOperation::*;
    let stack = stack_of_task(task);
    // With piped input, the command of `skep run` is an exec. Its user has chosen it anyway.
    let is_command_of_run = matches!(operation, CreateExec | StartExec | InspectExec)
        && one_offs::is_own_run(scope, task)
        && scope.may(Deploy, stack);
    if !is_command_of_run {
        scope.require_for(operation.permission(), Kind::Task, stack)?;
    }
    match operation {
        State | Stats => return Ok(()),
        Logs => return one_offs::require_output(scope, task),
        Attach | Resize => one_offs::require_output(scope, task)?,
        Unspecified | Inspect | CreateExec | StartExec | ResizeExec | InspectExec | StatPath
        | GetArchive | PutArchive | Forward => {}
    }
    let stack =
        stack.ok_or_else(|| scope.principal.lacks(Administer, " for a task outside of a stack"))?;
    Checker::new(scope.tables, stack).task(task)
}

fn dump(tables: &Tables, task: &Task, command: &str) -> Result<(), Refusal> {
    // Only administrators write services outside of stacks.
    let Some(stack) = stack_of_task(task) else { return Ok(()) };
    let has_command = |annotations: Option<&Annotations>| {
        BackupPolicy::command_in(annotations).is_some_and(|written| written == command)
    };
    // Its author has written the command together with this container, or is an administrator.
    let is_meant = |service: &Service| {
        service.spec.as_ref().is_some_and(|spec| {
            has_command(spec.annotations.as_ref())
                && (has_same_container(spec, task) || !was_written_by_user(tables, service))
        })
    };
    if has_command(task.service_annotations.as_ref())
        || tables.get_text::<Service>(&task.service_id).is_some_and(|service| is_meant(service))
        || stays_in_stack(tables, task)
    {
        return Ok(());
    }
    Err(Refusal::Denied(format!(
        "the command was not run, because the task has an earlier spec with more rights than \
         stack {} has; let an update replace the task",
        bare(stack)
    )))
}

/// Returns whether the task has the container that `spec` describes. The API role label counts too,
/// because it decides what the container may do with a mounted Docker socket.
fn has_same_container(spec: &ServiceSpec, task: &Task) -> bool {
    let [of_spec, of_task] = [&spec.annotations, &task.service_annotations]
        .map(|annotations| annotations.as_ref()?.labels.get(API_ROLE));
    of_spec == of_task
        && spec.task.as_deref().map(containers_digest)
            == task.spec.as_deref().map(containers_digest)
}

#[cfg(test)]
mod tests;
