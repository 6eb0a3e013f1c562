//! `skep.v1.Pairing`.

use skep_control::control::errors::ControlError;
use skep_dispatcher::calling_node;
use skep_proto::skep::{PairRequest, PairResponse, pairing_server::Pairing};
use skep_store::Store;
use tonic::{Request, Response, Status};

use super::claim::claim;

/// Serves `skep.v1.Pairing` on the leader.
pub struct PairingService {
    store: Store,
}

impl PairingService {
    /// Creates the service for a store.
    pub fn new(store: Store) -> PairingService {
        PairingService { store }
    }
}

#[tonic::async_trait]
impl Pairing for PairingService {
    async fn pair(&self, request: Request<PairRequest>) -> Result<Response<PairResponse>, Status> {
        let (daemon, _) = calling_node(&request)?;
        let written = self.store.update(|tx| claim(tx, daemon.as_str(), request.get_ref())).await;
        written.map_err(ControlError::from)?;
        Ok(Response::new(PairResponse {}))
    }
}
