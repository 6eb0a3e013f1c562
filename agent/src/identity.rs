//! Handles a node's identity as managed by the cluster: a new root, role or certificate.

use bytes::Bytes;
use futures::future::BoxFuture;
use skep_proto::swarmkit::{NodeRole, NodeTlsInfo, SessionMessage, issuance_status};

/// Handles the managers' instructions about this node's identity. Called from the session: must not
/// block.
pub trait IdentityEvents: Send + Sync + 'static {
    /// Returns the trusted root and the certificate's issuer, for the node description.
    fn tls_info(&self) -> Option<NodeTlsInfo>;

    /// Resolves when [`IdentityEvents::tls_info`] has changed since the call, so that managers are
    /// told at once. Safe to drop.
    fn tls_changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }

    /// Handles a new root certificate of the cluster, given as its exact PEM bytes. Trust it only
    /// if this node's certificate is valid under it.
    fn root_changed(&self, root_pem: Bytes);

    /// Handles the assignment of this role to the node. Renew the certificate until it has the
    /// role.
    fn role_wanted(&self, role: NodeRole);

    /// Renew the certificate now, because its issuer is being replaced.
    fn rotation_wanted(&self);
}

/// The last values from session messages. Only changes are passed on.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct IdentityTracker {
    root: Option<Bytes>,
    role: Option<i32>,
    rotate: bool,
}

/// A change.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Change {
    Root(Bytes),
    Role(NodeRole),
    Rotate,
}

impl IdentityTracker {
    /// Records a message and returns what has changed.
    pub(crate) fn update(&mut self, message: &SessionMessage) -> Vec<Change> {
        let mut changes = Vec::new();
        if !message.root_ca.is_empty() && self.root.as_ref() != Some(&message.root_ca) {
            self.root = Some(message.root_ca.clone());
            changes.push(Change::Root(message.root_ca.clone()));
        }
        let Some(node) = &message.node else { return changes };
        if let Some(spec) = &node.spec
            && self.role != Some(spec.desired_role)
        {
            self.role = Some(spec.desired_role);
            changes.push(Change::Role(spec.desired_role()));
        }
        let status = node.certificate.as_ref().and_then(|c| c.status.as_ref());
        let rotate = status.is_some_and(|s| s.state() == issuance_status::State::Rotate);
        if rotate && !self.rotate {
            changes.push(Change::Rotate);
        }
        self.rotate = rotate;
        changes
    }
}

impl Change {
    pub(crate) fn tell(self, identity: &dyn IdentityEvents) {
        match self {
            Change::Root(pem) => identity.root_changed(pem),
            Change::Role(role) => identity.role_wanted(role),
            Change::Rotate => identity.rotation_wanted(),
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Certificate, IssuanceStatus, Node, NodeSpec};

    use super::*;

    fn message(
        root: &'static str,
        role: NodeRole,
        state: issuance_status::State,
    ) -> SessionMessage {
        let status = Some(IssuanceStatus { state: state.into(), ..Default::default() });
        let node = Node {
            spec: Some(NodeSpec { desired_role: role.into(), ..Default::default() }),
            certificate: Some(Certificate { status, ..Default::default() }),
            ..Default::default()
        };
        SessionMessage { node: Some(node), root_ca: root.into(), ..Default::default() }
    }

    #[test]
    fn only_what_changed_is_passed_on() {
        use issuance_status::State::{Issued, Rotate};
        let mut seen = IdentityTracker::default();
        let script = [
            (
                message("r1", NodeRole::Worker, Issued),
                vec![Change::Root("r1".into()), Change::Role(NodeRole::Worker)],
            ),
            (message("r1", NodeRole::Worker, Issued), vec![]),
            (message("", NodeRole::Worker, Issued), vec![]),
            (message("r1", NodeRole::Manager, Issued), vec![Change::Role(NodeRole::Manager)]),
            (message("r1", NodeRole::Manager, Rotate), vec![Change::Rotate]),
            (message("r2", NodeRole::Manager, Rotate), vec![Change::Root("r2".into())]),
            (message("r2", NodeRole::Manager, Issued), vec![]),
            (message("r2", NodeRole::Manager, Rotate), vec![Change::Rotate]),
        ];
        for (message, expected) in script {
            assert_eq!(seen.update(&message), expected);
        }
    }
}
