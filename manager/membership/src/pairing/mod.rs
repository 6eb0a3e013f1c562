//! The leader's side of pairs: a `skepd` and the Docker Engine of its machine, which clients see as
//! one node.
//!
//! A daemon claims its engine with an rpc (`service`, `claim`). `labels` derives the other labels
//! of [`skep_proto::pairing`] from the pairs and the roles, and `reconcile` keeps them and the form
//! of role constraints up to date. The daemon's side is in `skep-engine`.

mod claim;
mod labels;
mod reconcile;
mod service;
#[cfg(test)]
mod tests;

pub use claim::worker_only_services;
pub use labels::{constraint_form, managers_without_pairs};
pub(crate) use reconcile::Reconciler;
pub use service::PairingService;
