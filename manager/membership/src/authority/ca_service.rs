//! The CA service: root certificate and unlock key.

use skep_objects::cluster::{self, unlock_key};
use skep_proto::swarmkit::{
    GetRootCaCertificateRequest, GetRootCaCertificateResponse, GetUnlockKeyRequest,
    GetUnlockKeyResponse, ca_server::Ca,
};
use tonic::{Request, Response, Status};

use super::Authority;

/// Serves the root and the unlock key. Cheap to clone.
#[derive(Clone)]
pub struct CaService {
    pub(super) authority: Authority,
}

#[tonic::async_trait]
impl Ca for CaService {
    /// Returns the root certificate that join tokens pin: byte for byte as stored, and the old one
    /// until a rotation ends.
    async fn get_root_ca_certificate(
        &self,
        _: Request<GetRootCaCertificateRequest>,
    ) -> Result<Response<GetRootCaCertificateResponse>, Status> {
        let Authority { store, security, .. } = &self.authority;
        let view = store.view();
        let stored = cluster::get(&view)
            .and_then(|cluster| cluster.root_ca.as_ref())
            .map(|root| root.ca_cert.clone());
        let certificate = stored.unwrap_or_else(|| security.root().pem().clone());
        Ok(Response::new(GetRootCaCertificateResponse { certificate }))
    }

    /// Returns the key that managers encrypt their keys with, and the version of the cluster object
    /// that it belongs to. The key is empty when the cluster is not locked. The gateway admits only
    /// managers to this method.
    async fn get_unlock_key(
        &self,
        _: Request<GetUnlockKeyRequest>,
    ) -> Result<Response<GetUnlockKeyResponse>, Status> {
        let view = self.authority.store.view();
        let cluster_id = self.authority.cluster_id();
        let Some(cluster) = cluster::get(&view) else {
            return Err(Status::unavailable(format!(
                "cluster {cluster_id} is not in the store of this manager yet; try again"
            )));
        };
        let key = unlock_key(cluster);
        Ok(Response::new(GetUnlockKeyResponse {
            unlock_key: key.map(|key| key.key.clone()).unwrap_or_default(),
            version: cluster.meta.as_ref().and_then(|meta| meta.version),
        }))
    }
}
