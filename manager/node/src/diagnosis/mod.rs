//! `skep.v1.Diagnosis`: what is wrong with the swarm, its managers and their machines.
//!
//! ```text
//!   Diagnose ─▶ collect: GetReport of every manager, at once ─▶ findings ─▶ answer
//!                          report: machine, connections, raft, certificate
//! ```
//!
//! `findings` decides, as pure functions of the reports and the stored objects. Nothing here needs
//! a quorum.

mod collect;
mod connections;
mod findings;
mod report;
mod service;

pub use report::{ManagerParts, Reporter};
pub use service::DiagnosisService;
