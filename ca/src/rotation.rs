//! Root rotation: plans a change of the cluster's CA settings, and tracks a rotation's progress.
//!
//! These are pure decisions about the cluster object. The caller contacts external CAs and writes
//! to the store. During a rotation, nodes still trust the old root. Certificates signed by the new
//! key include a copy of the new root that the old one has signed, so every node can verify them at
//! all times.

mod plan;
mod progress;
mod status;

pub use plan::{
    RequiredExternalCa, RotationPlan, RotationRefusal, RotationStep, WhichRoot, begin, decide,
    signs_locally,
};
pub use progress::{Issuer, finish, needs_renewal, rotate_batch, target_issuer};
pub use status::{ExpectedTls, TlsStatus};
