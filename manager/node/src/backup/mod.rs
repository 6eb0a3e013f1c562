//! The swarm that is restored from a backup. `skep-backups` takes backups.
//!
//! [`restore`] receives a backup for a daemon that is in no swarm;
//! `node/restore.rs` makes a state folder of it. [`former_members`] keeps managers of the time
//! before a restore from being a second swarm of the same name.

pub mod former_members;
pub mod restore;
