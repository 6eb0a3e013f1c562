//! The cluster's certificate authority: root download, certificate issuance and status, and the
//! unlock key. On the leader also the loops that sign pending requests and carry out root
//! rotations.
//!
//! A certificate request is a write: the CSR is stored in the node object, the leader's signing
//! loop stores the certificate there, and the caller watches the object. So a request survives a
//! change of leadership.

mod ca_change;
mod ca_service;
mod join_admission;
mod node_ca_service;
pub mod rotation;
pub mod signer;
mod signers;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use futures::future::BoxFuture;
use skep_ca::{Clock, SecurityConfig};
use skep_control::{control::CaChange, failure_throttle::failure_throttle, random::RandomSource};
use skep_listener::throttle::Throttle;
use skep_proto::ids::ClusterId;
use skep_store::Store;
use tokio::sync::watch;

pub use self::{ca_service::CaService, node_ca_service::NodeCaService};

/// The authority of one manager: its services answer on every manager, its loops run on the leader.
#[derive(Clone)]
pub struct Authority {
    store: Store,
    security: SecurityConfig,
    clock: Clock,
    random: RandomSource,
    /// Whether the signing loop is running, here on the leader.
    signing: Arc<watch::Sender<bool>>,
    wrong_tokens: Arc<Throttle>,
}

impl Authority {
    /// Creates the authority of the manager with this store. The cluster ID is taken from the
    /// manager's certificate in `security`.
    pub fn new(
        store: Store,
        security: SecurityConfig,
        clock: Clock,
        random: RandomSource,
    ) -> Authority {
        Authority {
            store,
            security,
            clock,
            random,
            signing: Arc::new(watch::Sender::new(false)),
            wrong_tokens: Arc::new(failure_throttle()),
        }
    }

    /// Signs pending requests while this manager leads. Never returns; safe to drop: the next
    /// leader continues.
    pub fn sign(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            signer::run(self.store, self.security, self.clock, &self.signing).await;
        })
    }

    /// Carries out root rotations while this manager leads. Never returns; safe to drop: the next
    /// leader continues.
    pub fn rotate(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            rotation::run(self.store.clone(), self.cluster_id()).await;
        })
    }

    /// Returns the handler for changes of the CA settings.
    pub fn ca_change(&self) -> Arc<dyn CaChange> {
        let Authority { store, security, clock, .. } = self.clone();
        Arc::new(ca_change::Roots { store, security, clock })
    }

    /// Returns the service that serves the root certificate and the unlock key.
    pub fn ca_service(&self) -> CaService {
        CaService { authority: self.clone() }
    }

    /// Returns the service that issues node certificates and reports their status.
    pub fn node_ca_service(&self) -> NodeCaService {
        NodeCaService { authority: self.clone() }
    }

    fn cluster_id(&self) -> ClusterId {
        self.security.identity().cluster_id
    }
}
