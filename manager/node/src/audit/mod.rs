//! The audit log: who changed what from where, who was refused, and who signed in.
//!
//! Each manager records the calls that clients make to it. `record` is one line, `log` writes the
//! files, `files` names and reads them, and `service` merges those of all managers.

mod files;
mod log;
mod record;
mod service;

pub use self::{
    log::AuditLog,
    record::{Outcome, Record},
    service::AuditService,
};
