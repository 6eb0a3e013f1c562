//! The audit log: who changed what from where, who was refused, and who signed in.
//!
//! Each manager records the calls that clients make to it. `record` is one line, `log` queues
//! records for the `writer`, `files` names and reads the files, and `service` merges those of all
//! managers.

mod files;
mod log;
mod record;
mod service;
mod writer;

pub use self::{
    log::AuditLog,
    record::{Outcome, Record},
    service::AuditService,
};
