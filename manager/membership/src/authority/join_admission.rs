//! Decides whether a node may join or renew its certificate. Pure: from the caller, its request and
//! the cluster to the change of a node.

use bytes::Bytes;
use skep_api::{Caller, CallerKind};
use skep_ca::{Csr, key::CsrError, token};
use skep_proto::{
    ids::NodeId,
    reason::Reason,
    swarmkit::{
        Annotations, Certificate, Cluster, IssuanceStatus, IssueNodeCertificateRequest, Node,
        NodeRole, NodeSpec, issuance_status::State, node_spec,
    },
};
use tonic::Status;

/// Why no certificate is issued.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refused {
    /// The CSR is missing, or does not prove that the caller has the key.
    #[error("the certificate signing request cannot be used: {0}")]
    Csr(CsrError),
    /// The caller has neither a certificate nor a valid token. Clients match on the text.
    #[error("A valid join token is necessary to join this cluster")]
    Token,
    /// The certificate's node is gone. The text is SwarmKit's.
    #[error("node {0} not found when attempting to renew certificate")]
    UnknownNode(String),
    /// The availability is invalid.
    #[error("{0} is not an availability: expected active, pause or drain")]
    Availability(i32),
}

impl From<Refused> for Status {
    fn from(refused: Refused) -> Status {
        let text = refused.to_string();
        match refused {
            Refused::UnknownNode(_) => Reason::UnknownNode.attach(Status::not_found(text)),
            Refused::Token => Reason::NeedsJoinToken.attach(Status::invalid_argument(text)),
            _ => Status::invalid_argument(text),
        }
    }
}

/// The kind of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CertificateRequest {
    /// A renewal of the caller's certificate, for a new key.
    Renewal { node_id: String },
    /// A node's first certificate, for an owner of a token.
    First { role: NodeRole, availability: node_spec::Availability },
}

/// Verifies that the caller has the key that it wants a certificate for. This is much slower than
/// checking a token.
pub(super) fn verify_key(request: &IssueNodeCertificateRequest) -> Result<(), Refused> {
    Csr::from_pem(request.csr.clone()).public_key().map(drop).map_err(Refused::Csr)
}

/// Classifies a request by the caller's credentials: a certificate, or else a join token. The role
/// in the request is obsolete and ignored.
pub(super) fn certificate_request(
    caller: &Caller,
    request: &IssueNodeCertificateRequest,
    cluster: &Cluster,
) -> Result<CertificateRequest, Refused> {
    // The certificate may have an old role; the new one gets the node's current role.
    if caller.kind != CallerKind::Anonymous {
        return Ok(CertificateRequest::Renewal { node_id: caller.node_id.to_string() });
    }
    let tokens = cluster.root_ca.as_ref().and_then(|root| root.join_tokens.as_ref());
    let is =
        |stored: Option<&String>| stored.is_some_and(|text| token::matches(text, &request.token));
    // Both are always compared, so that the time does not depend on the result.
    let manager = is(tokens.map(|tokens| &tokens.manager));
    let worker = is(tokens.map(|tokens| &tokens.worker));
    let role = match (manager, worker) {
        (true, _) => NodeRole::Manager,
        (_, true) => NodeRole::Worker,
        _ => return Err(Refused::Token),
    };
    let availability = node_spec::Availability::try_from(request.availability)
        .map_err(|_| Refused::Availability(request.availability))?;
    Ok(CertificateRequest::First { role, availability })
}

/// Builds a node's certificate entry for a pending request.
pub(super) fn entry(id: &str, role: i32, csr: Bytes, state: State) -> Certificate {
    Certificate {
        role,
        csr,
        status: Some(IssuanceStatus { state: state.into(), err: String::new() }),
        certificate: Bytes::new(),
        cn: id.to_owned(),
    }
}

/// Builds the object of a joining node.
pub(super) fn new_node(
    id: NodeId,
    role: NodeRole,
    availability: node_spec::Availability,
    csr: Bytes,
    cluster: &Cluster,
) -> Node {
    Node {
        id: id.to_string(),
        role: role.into(),
        spec: Some(NodeSpec {
            annotations: Some(Annotations::default()),
            desired_role: role.into(),
            membership: node_spec::Membership::Accepted.into(),
            availability: availability.into(),
        }),
        certificate: Some(entry(id.as_str(), role.into(), csr, State::Pending)),
        vxlanudp_port: cluster.vxlanudp_port,
        ..Default::default()
    }
}

/// The state of a node's certificate request.
pub(super) fn state(node: &Node) -> State {
    node.certificate
        .as_ref()
        .and_then(|certificate| certificate.status.as_ref())
        .and_then(|status| State::try_from(status.state).ok())
        .unwrap_or(State::Unknown)
}

/// Returns whether a request in this state needs no further waiting.
pub(super) fn is_settled(state: State) -> bool {
    matches!(state, State::Issued | State::Failed | State::Rotate)
}

/// Returns whether the node waits for a signature: a renewal, or the first request of an accepted
/// node.
pub(super) fn needs_signature(node: &Node) -> bool {
    let accepted =
        || node.spec.as_ref().is_some_and(|s| s.membership() == node_spec::Membership::Accepted);
    match state(node) {
        State::Renew => true,
        State::Pending => accepted(),
        _ => false,
    }
}
