//! Moves: a running task is replaced on another node, because its node is being emptied or to
//! spread the tasks evenly.
//!
//! A move is an update of one slot to the same spec, by the rules of the service's updates.
//! Start-first, the new task runs before the old one stops. Stop-first, the new task is prepared on
//! its node before, so that nothing stops for a task that finds no node or image; then the old one
//! stops if the service can do without it ([`policy`]).
//!
//! Labels of the tasks and nodes record what moves (`skep_proto::moves`), so the next leader
//! continues. [`plan`] chooses the moves to start, [`slot`] replaces one task, and [`status`]
//! reports what each task waits for. [`rebalance`] marks tasks, and [`returns`] does so when a node
//! has come back.

pub(super) mod plan;
mod policy;
mod rebalance;
mod returns;
mod slot;
mod status;
pub(super) mod write;

pub(super) use self::slot::updated_at;
pub use self::{
    policy::MoveWait,
    rebalance::{cancel, is_rebalanced, mark, rebalance},
    returns::rebalance_on_return,
    status::{MoveReport, MovingTask},
};
