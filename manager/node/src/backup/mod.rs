//! Backups of the running swarm, and the swarm that is restored from one.
//!
//! [`capture`] takes the state of the swarm in O(1); [`service`] streams it to an operator,
//! [`schedule`] writes it to files, and `sealed` gives it to the repository.
//! [`restore`] receives a backup for a daemon that is in no swarm;
//! `node/restore.rs` makes a state folder of it. [`former_members`] keeps managers of the time
//! before a restore from being a second swarm of the same name.

pub mod capture;
pub mod former_members;
pub mod options;
pub mod restore;
pub mod schedule;
mod sealed;
pub mod service;
