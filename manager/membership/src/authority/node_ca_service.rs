//! The NodeCA service: certificate requests and their status.

use std::time::Duration;

use skep_api::Caller;
use skep_objects::cluster;
use skep_proto::{
    ids::{Id, NodeId},
    reason,
    swarmkit::{
        Certificate, IssueNodeCertificateRequest, IssueNodeCertificateResponse, Node,
        NodeCertificateStatusRequest, NodeCertificateStatusResponse, issuance_status::State,
        node_ca_server::NodeCa, node_spec,
    },
};
use skep_store::{By, Kind, Refusal, Select, Selector, StoreError, UpdateError};
use tonic::{Request, Response, Status};

use super::{
    Authority,
    join_admission::{
        CertificateRequest, Refused, certificate_request, entry, is_settled, new_node, state,
        verify_key,
    },
};

/// How long a request waits for the signing loop of a new leader. Clients give a call five seconds.
const STARTING_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a status request waits before it returns the unchanged status. Clients ask every five
/// seconds; this bounds those that never hang up.
const STATUS_TIMEOUT: Duration = Duration::from_secs(60);
/// How many random node IDs are tried before a collision is reported as an error.
const ID_ATTEMPTS: usize = 3;

/// Accepts certificate requests and reports their status. Clones are cheap.
#[derive(Clone)]
pub struct NodeCaService {
    pub(super) authority: Authority,
}

#[tonic::async_trait]
impl NodeCa for NodeCaService {
    /// Stores the request in the node's object, and creates that object for a caller with a join
    /// token. The request may be stored even if the call is dropped.
    async fn issue_node_certificate(
        &self,
        request: Request<IssueNodeCertificateRequest>,
    ) -> Result<Response<IssueNodeCertificateResponse>, Status> {
        let caller = request
            .extensions()
            .get::<Caller>()
            .cloned()
            .ok_or_else(|| Status::internal("the caller of this method is not known"))?;
        let request = request.into_inner();
        if request.csr.is_empty() {
            return Err(Status::invalid_argument("the certificate signing request is missing"));
        }

        self.signer_runs().await?;
        let store = &self.authority.store;
        // Anybody may call this, at any rate. So callers without a certificate or a valid token are
        // refused before the transaction, which blocks the cluster's other writes.
        if let Some(cluster) = cluster::get(&store.view()) {
            let asked = certificate_request(&caller, &request, cluster)
                .map_err(|refused| self.refusal(&caller, refused))?;
            if let (CertificateRequest::First { .. }, Some(ip)) = (asked, caller.remote_ip()) {
                skep_objects::network::encryption::check_joiner(&store.view(), ip)
                    .map_err(|why| Status::permission_denied(why.to_string()))?;
            }
        }
        verify_key(&request)?;

        let issued = store.update(|tx| {
            let Some(cluster) = cluster::get(tx).cloned() else {
                return Err(Failed::NoCluster);
            };
            let node = match certificate_request(&caller, &request, &cluster)? {
                CertificateRequest::Renewal { node_id } => {
                    let Some(node) = tx.get_text::<Node>(&node_id) else {
                        return Err(Refused::UnknownNode(node_id).into());
                    };
                    let mut node = Node::clone(node);
                    let csr = request.csr.clone();
                    // The signer continues the validity of the previous certificate.
                    let certificate = node.certificate.unwrap_or_default().certificate;
                    let request = entry(&node_id, node.role, csr, State::Renew);
                    node.certificate = Some(Certificate { certificate, ..request });
                    tx.update(node)?
                }
                CertificateRequest::First { role, availability } => {
                    let mut rng = self.authority.random.rng();
                    let mut attempt = 1;
                    loop {
                        let (id, csr) = (NodeId::random(&mut rng), request.csr.clone());
                        match tx.create(new_node(id, role, availability, csr, &cluster)) {
                            Err(StoreError::Exists { .. }) if attempt < ID_ATTEMPTS => attempt += 1,
                            created => break created?,
                        }
                    }
                }
            };
            let spec = node.spec.as_ref();
            Ok(IssueNodeCertificateResponse {
                node_id: node.id.clone(),
                node_membership: spec
                    .map_or(node_spec::Membership::Pending, |spec| spec.membership())
                    .into(),
            })
        });
        Ok(Response::new(issued.await.map_err(status)?))
    }

    /// Returns when the request is answered, or after a minute with the current status. Safe to
    /// drop.
    async fn node_certificate_status(
        &self,
        request: Request<NodeCertificateStatusRequest>,
    ) -> Result<Response<NodeCertificateStatusResponse>, Status> {
        let node_id = request.into_inner().node_id;
        let not_found = || Status::not_found(format!("node {node_id:.64} not found"));
        let id: Id = node_id.parse().map_err(|_| not_found())?;
        self.signer_runs().await?;
        let waiting = self.settled(id);
        let node = match tokio::time::timeout(STATUS_TIMEOUT, waiting).await {
            Ok(settled) => settled?,
            Err(_) => self.authority.store.view().get::<Node>(&id.into()).cloned(),
        };
        let certificate = node.ok_or_else(not_found)?.certificate.clone().unwrap_or_default();
        Ok(Response::new(NodeCertificateStatusResponse {
            status: certificate.status.clone(),
            certificate: Some(certificate),
        }))
    }
}

impl NodeCaService {
    /// Converts a refusal to a status, and throttles addresses that send wrong tokens. A valid
    /// token is never throttled: it cannot be guessed, and many nodes may share an address.
    fn refusal(&self, caller: &Caller, refused: Refused) -> Status {
        let (throttle, now) =
            (&self.authority.wrong_tokens, tokio::time::Instant::now().into_std());
        if refused == Refused::Token {
            if throttle.is_throttled(caller.remote_ip(), now) {
                return Status::resource_exhausted(format!(
                    "{refused}; too many wrong tokens came from this address"
                ));
            }
            throttle.count(caller.remote_ip(), now);
            tracing::info!(from = &*caller.remote_addr, "refused a join with a wrong token");
        }
        refused.into()
    }

    /// Waits for the signing loop to start. The texts are SwarmKit's.
    async fn signer_runs(&self) -> Result<(), Status> {
        let mut signing = self.authority.signing.subscribe();
        if !*signing.borrow() && !self.authority.store.leads() {
            return Err(Status::aborted("CA signer is stopped"));
        }
        match tokio::time::timeout(STARTING_TIMEOUT, signing.wait_for(|signing| *signing)).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Status::aborted("CA signer is still starting")),
        }
    }

    /// Waits until the node's request is answered, and returns the node; `None` if it does not
    /// exist.
    async fn settled(&self, id: Id) -> Result<Option<std::sync::Arc<Node>>, Status> {
        let mut signing = self.authority.signing.subscribe();
        loop {
            let select = Select { filters: vec![By::Id(id)], ..Select::kind(Kind::Node) };
            let (view, mut watcher) = self.authority.store.watch(Selector::any([select]));
            let mut node = view.get::<Node>(&id.into()).cloned();
            drop(view);
            loop {
                match &node {
                    Some(node) if !is_settled(state(node)) => {}
                    _ => return Ok(node),
                }
                tokio::select! {
                    commit = watcher.next() => match commit {
                        Ok(_) => node = self.authority.store.view().get::<Node>(&id.into()).cloned(),
                        // The watcher fell behind, so start again from a new view.
                        Err(_) => break,
                    },
                    _ = signing.wait_for(|signing| !signing) => {
                        return Err(Status::aborted("CA signer is stopped"));
                    }
                }
            }
        }
    }
}

/// Why a request was not written.
#[derive(Debug, thiserror::Error)]
enum Failed {
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the cluster is not in the store of this manager yet; try again")]
    NoCluster,
}

fn status(error: UpdateError<Failed>) -> Status {
    match error {
        UpdateError::Aborted(Failed::Refused(refused)) => refused.into(),
        UpdateError::Aborted(Failed::Store(error)) => Status::unknown(error.to_string()),
        UpdateError::Aborted(error @ Failed::NoCluster) => Status::unavailable(error.to_string()),
        UpdateError::Refused(Refusal::TooLarge) => {
            Status::invalid_argument("the request is too large to be stored")
        }
        error => reason::status(tonic::Code::Unavailable, error.to_string(), error.reason()),
    }
}
