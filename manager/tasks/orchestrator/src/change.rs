//! Changes of tasks as values: the decision returns them, and the same transaction applies them.

use skep_allocator::AllocationCache;
use skep_proto::{
    ids::TaskId,
    swarmkit::{Task, TaskState},
};
use skep_store::{StoreError, Tx};

use super::leaving;

/// A change of one task.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Change {
    /// Create this task.
    Create(Box<Task>),
    /// Set the desired state.
    Desire(TaskId, TaskState),
    /// Set a label of the task, or remove it.
    Label(TaskId, &'static str, Option<String>),
    /// Delete the task.
    Delete(TaskId),
}

/// Applies the changes. They were decided on these tables, so only an invalid object can fail.
pub(super) fn make(
    tx: &mut Tx,
    cache: &AllocationCache,
    changes: Vec<Change>,
) -> Result<(), StoreError> {
    for change in changes {
        match change {
            Change::Create(task) => {
                // Most tasks lack nothing, and need not be new first.
                skep_allocator::create(tx, cache, *task)?;
            }
            Change::Desire(id, state) => {
                let stopped = tx.get::<Task>(&id).filter(|_| state > TaskState::Complete);
                let leaving = stopped.and_then(|task| leaving::label_for(tx, task));
                let direct = stopped.and_then(|task| leaving::direct_stop_label(tx, task));
                drop(tx.modify::<Task>(&id, |task| {
                    task.desired_state = state.into();
                    for (label, value) in leaving.into_iter().chain(direct) {
                        task.annotations.get_or_insert_default().labels.insert(label, value);
                    }
                })?);
            }
            Change::Label(id, label, value) => {
                drop(tx.modify::<Task>(&id, |task| {
                    let labels = &mut task.annotations.get_or_insert_default().labels;
                    labels.remove(label);
                    labels.extend(value.map(|value| (label.to_owned(), value)));
                })?);
            }
            Change::Delete(id) => {
                tx.remove::<Task>(&id)?;
            }
        }
    }
    Ok(())
}
