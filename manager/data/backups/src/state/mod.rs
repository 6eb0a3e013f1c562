//! Backups of the swarm's state. `capture` takes it in O(1); `service` streams it to an operator,
//! `schedule` writes it to files, and `sealed` gives it to the repository.

mod capture;
mod options;
mod schedule;
mod sealed;
mod service;
#[cfg(test)]
mod tests;

pub use self::{
    capture::{BackupSource, Capture},
    options::{BackupOptions, EVERY_DEFAULT, KEEP_DEFAULT},
    schedule::{LocalManager, Schedule, ScheduleState, ScheduleStatus},
    service::BackupService,
};
