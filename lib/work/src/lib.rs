//! Background work that retries.
//!
//! [`Workers`] runs a [`Worker`] for each key, and owns its backoff and its panics. It reports each
//! pass through [`Attempts`], which a single loop can also use directly. An [`Activity`] that keeps
//! failing is in [`failures::current`], and from there becomes a finding, a metric and an alert.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod activity;
mod attempts;
pub mod backoff;
pub mod failures;
pub mod long_timers;
mod pace;
mod retry;
mod workers;

pub use self::{
    activity::Activity,
    attempts::{Attempts, Failure},
    backoff::Policy,
    pace::Pace,
    retry::Retry,
    workers::{Next, Wakes, Worker, Workers},
};
