//! Keeps the resource usage of tasks in the memory of each manager.
//!
//! Nodes send their samples to all managers, so that any of them answers and a new leader has data
//! at once. `reports` keeps the last report of each node, [`totals`] adds them up, `history`
//! remembers sums for plots, and [`autoscale`] acts on them.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod autoscale;
mod closed_ports;
mod history;
mod reports;
pub mod totals;

pub use self::{
    closed_ports::{ClosedPort, closed_ports},
    history::History,
    reports::{Reports, Samples, why_unlinked},
};
