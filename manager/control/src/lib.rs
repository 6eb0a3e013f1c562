//! The Control and Watch services, the validation of specs, and what a manager's other services
//! share: the [`origin`] of a call, a pool for long queries, and the source of random numbers.
//!
//! This crate knows the store, and the raft group as a trait. It opens no listener.

#![forbid(unsafe_code)]

pub mod attachments;
pub mod audit_summary;
pub mod control;
pub mod failure_throttle;
pub mod origin;
pub mod prometheus;
pub mod query;
pub mod raft_timing;
pub mod random;
pub mod watch;
