//! `skep.v1.Diagnosis`: what is wrong with the swarm, its managers and their machines.
//!
//! ```text
//!   Diagnose ─▶ collect: GetReport of every manager, at once ─▶ findings ─▶ answer
//!                          report: machine, connections, raft, certificate
//! ```
//!
//! `skep-doctor` decides, as pure functions of the reports and the stored objects. Nothing here
//! needs a quorum.

mod checker;
mod collect;
mod connections;
mod last_log_line;
mod report;
mod service;
mod task_names;

pub use report::{ManagerParts, Reporter};
pub use service::DiagnosisService;
