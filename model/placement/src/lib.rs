//! Where the data of tasks is, and so where they may run. Pure. Other crates use the records
//! through [`sticky_slots`], [`pins`] and [`copies`].
//!
//! 1. The orchestrator labels a new task with the node that [`locate()`] finds, if any.
//! 2. The scheduler proposes a node. In its transaction, [`admit()`] decides whether the task gets
//!    it, must go elsewhere, waits ([`DataWait`]), or needs an answer from nodes ([`Question`]).
//! 3. The leader asks the nodes, decides by [`paths`] or [`identity`], and stores the answer in the
//!    task. Step 2 is repeated.
//! 4. The transaction that assigns the task also records its node ([`record`]).
//!
//! Whoever changes a pin or a lock calls [`update_waiting_tasks`], which returns them to step 2.

#![forbid(unsafe_code)]

mod admit;
pub mod copies;
pub mod data_warnings;
pub mod existing;
mod free;
mod groups;
pub mod identity;
mod locate;
pub mod paths;
pub mod pinned_data;
pub mod pins;
mod question;
pub mod record;
pub mod sticky_slots;
#[cfg(test)]
mod tests;
mod wait;
mod waiting_tasks;

pub use self::{
    admit::{Admission, admit, check_locks, pins_to_check},
    free::{FreeError, free_slots},
    groups::{Members, Split},
    locate::{Subject, keeps_its_nodes, locate, stays_on_node},
    question::Question,
    wait::{DataWait, WaitKind, mentions_lost_data, waits_for_data},
    waiting_tasks::{
        follow_group, must_follow_group, update_task, update_waiting_tasks, waits_for_node,
    },
};
