//! Checks whether the ports of other managers can be reached from here.

use std::time::Duration;

use futures::future::join_all;
use skep_host::net::Stream;
use skep_objects::node::GOSSIP_PORT;
use skep_proto::skep::{DiagnosisConnection, ManagerPeer};
use tokio::time::timeout;

/// Managers are on the same network, so this timeout is generous.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

/// Tries all ports of these managers at once. Nothing is sent.
pub async fn check(managers: &[ManagerPeer]) -> Vec<DiagnosisConnection> {
    let ports = managers.iter().filter_map(|manager| {
        let (host, _) = manager.addr.rsplit_once(':')?;
        Some([
            (manager, manager.addr.clone(), false),
            (manager, format!("{host}:{GOSSIP_PORT}"), true),
        ])
    });
    join_all(ports.flatten().map(|(manager, addr, gossip)| async move {
        let error = match timeout(CONNECT_TIMEOUT, Stream::connect(&addr)).await {
            Ok(Ok(_)) => String::new(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "timed out".to_owned(),
        };
        DiagnosisConnection { node_id: manager.node_id.clone(), addr, gossip, error }
    }))
    .await
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_port_is_tried_where_it_is_advertised() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let open = listener.local_addr().unwrap().to_string();
        let closed =
            TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
        let peer = |addr: &str| ManagerPeer { node_id: "n".into(), addr: addr.into() };
        let found = check(&[peer(&open), peer(&closed), peer("no address")]).await;
        let of_managers: Vec<_> =
            found.iter().filter(|port| !port.gossip).map(|port| port.error.is_empty()).collect();
        assert_eq!(of_managers, [true, false]);
        assert!(found.iter().filter(|port| port.gossip).all(|port| port.addr == "127.0.0.1:7946"));
    }
}
