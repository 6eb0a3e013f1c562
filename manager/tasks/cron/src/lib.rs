//! Starts the runs of scheduled jobs, and keeps their history.
//!
//! A run is an iteration of the job, whose tasks the orchestrator creates. The transaction that
//! starts it also records its due time, so no leader starts it again. `schedule` computes due
//! times, `policy` reads the labels, and `runs` has the transactions.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod expression;
mod policy;
mod runs;
mod schedule;
#[cfg(test)]
mod tests;
mod timer;
mod window;

pub use self::{
    policy::Policy,
    runs::{StartError, start_now},
    schedule::Schedule,
    timer::run,
    window::Window,
};
