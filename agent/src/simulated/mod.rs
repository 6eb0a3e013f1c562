//! Nodes that simulate their tasks. Each task follows its [`script`], and its log is computed on
//! request. A running task takes some hundred bytes and no CPU time.
//!
//! A [`SimulatedNode`] is the executor of an agent. All nodes of a process share their [`Timers`].
//! A [`Witness`] observes their assignments and task states; [`Invariants`] is one that checks
//! rules.

mod invariants;
mod node;
pub mod script;
mod task;
mod task_logs;
mod timers;
mod witness;

pub use invariants::{Invariants, Stop};
pub use node::{SimulatedNode, SimulatedNodeConfig};
pub use script::Script;
pub use task::TaskInfo;
pub use timers::Timers;
pub use witness::{Nobody, Witness};

#[cfg(test)]
mod tests;
