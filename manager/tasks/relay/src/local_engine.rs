//! Gives the paired engine a local address for this manager.
//!
//! Behind NAT a machine may not reach its own advertised address, so its engine joins over a local
//! one. An engine replaces its managers by those in each session message, and could then neither
//! reconnect nor renew its certificate.

use std::net::SocketAddr;

use skep_api::Caller;
use skep_proto::{pairing, swarmkit::SessionMessage};
use tonic::body::Body;

use crate::message;

/// The manager that a relay belongs to.
#[derive(Clone, Debug)]
pub struct OwnManager {
    /// The ID of its node.
    pub node_id: String,
    /// The address of its listener.
    pub listen: SocketAddr,
}

impl OwnManager {
    /// Rewrites this manager's address in the session stream of a local worker. The streams of
    /// other workers pass through without being decoded.
    pub(crate) fn localize(&self, worker: &Caller, session: Body) -> Body {
        let Some(addr) = self.local_addr(worker) else { return session };
        let node_id = self.node_id.clone();
        message::rewrite(session, move |message| set_addr(message, &node_id, addr))
    }

    fn local_addr(&self, worker: &Caller) -> Option<SocketAddr> {
        let (from, own) = (worker.remote_ip()?.to_canonical(), self.listen.ip());
        let is_local = if own.is_unspecified() { from.is_loopback() } else { from == own };
        is_local.then_some(SocketAddr::new(from, self.listen.port()))
    }
}

fn set_addr(message: &mut SessionMessage, manager_id: &str, addr: SocketAddr) {
    // Other machines also connect from loopback, through a proxy or a tunnel.
    let daemon = message.node.as_ref().and_then(|node| pairing::label(node, pairing::DAEMON_LABEL));
    let mut peers = message.managers.iter_mut().filter_map(|manager| manager.peer.as_mut());
    if daemon == Some(manager_id)
        && let Some(own) = peers.find(|peer| peer.node_id == manager_id)
    {
        own.addr = addr.to_string();
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;
    use skep_proto::swarmkit::{Node, Peer, WeightedPeer};

    use super::*;

    #[tokio::test]
    async fn only_the_paired_engine_on_a_local_connection_gets_the_local_address() {
        for (listen, from, daemon, expected) in [
            ("0.0.0.0:7", "127.0.0.1:9", "own", "127.0.0.1:7"),
            ("[::]:7", "[::ffff:127.0.0.1]:9", "own", "127.0.0.1:7"),
            ("192.0.2.1:7", "192.0.2.1:9", "own", "192.0.2.1:7"),
            ("0.0.0.0:7", "192.0.2.1:9", "own", "own:2377"),
            ("0.0.0.0:7", "127.0.0.1:9", "other", "own:2377"),
        ] {
            let mut node = Node::default();
            pairing::labels_mut(&mut node).insert(pairing::DAEMON_LABEL.into(), daemon.into());
            let peers =
                ["other", "own"].map(|id| Peer { node_id: id.into(), addr: format!("{id}:2377") });
            let managers = peers.map(|peer| WeightedPeer { peer: Some(peer), weight: 1 }).into();
            let sent = SessionMessage { node: Some(node), managers, ..Default::default() };
            let own = OwnManager { node_id: "own".into(), listen: listen.parse().unwrap() };
            let body = own.localize(&Caller::anonymous(from), message::response(&sent).into_body());
            let got: SessionMessage =
                message::decode(&body.collect().await.unwrap().to_bytes()).unwrap();
            let addrs: Vec<_> = got.managers.into_iter().map(|m| m.peer.unwrap().addr).collect();
            assert_eq!(addrs, ["other:2377", expected], "{listen} {from} {daemon}");
        }
    }
}
