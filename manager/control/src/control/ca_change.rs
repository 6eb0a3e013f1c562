//! The boundary to the certificate authority: what becomes of the root when the cluster's CA config
//! changes.

use async_trait::async_trait;
use skep_proto::swarmkit::{CaConfig, Cluster, RootCa};

/// Why a CA config is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CaChangeError {
    /// The config cannot be followed; the text says what is wrong with it.
    #[error("{0}")]
    Invalid(String),
    /// The change could not be made, though nothing is wrong with the config.
    #[error("{0}")]
    Failed(String),
}

/// Decides about roots.
#[async_trait]
pub trait CaChange: Send + Sync + 'static {
    /// Returns the root CA that the cluster should have when its CA config becomes `wanted`. That
    /// is the present root, either unchanged, with a rotation to a new root, or without the
    /// rotation that was in progress.
    ///
    /// Writes nothing. It may call external CAs, so it runs before the transaction. The result is
    /// written only if the cluster has not changed since.
    async fn change(&self, cluster: &Cluster, wanted: &CaConfig) -> Result<RootCa, CaChangeError>;
}
