//! Makes the engine join the daemon's swarm.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use serde_json::json;
use skep_ca::Role;
use skep_client::entrance::Entrance;
use skep_docker_client::Engine;
use skep_engine_api::machines;
use skep_node::{
    config::MANAGER_PORT,
    daemon::Daemon,
    engine::EngineJoinOptions,
    node::{FALLBACK_PORT, Node},
    request_path::RequestPath,
};
use skep_proto::{
    moves::DRAIN_LABEL,
    skep::GetStatusResponse,
    swarmkit::{NodeSpec, node_spec::Availability},
};
use tokio::{net::TcpStream, time::timeout};
use zeroize::Zeroizing;

use super::Problem;

/// Timeout for a manager to accept a connection. The first one is on this machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for an engine to join: it stops waiting for a manager after 20 s.
const JOIN_TIMEOUT: Duration = Duration::from_secs(25);

/// Joins the engine to the swarm as a worker, like `docker swarm join`.
pub async fn join(
    engine: &Engine,
    node: &Node,
    daemon: &GetStatusResponse,
    options: EngineJoinOptions,
) -> Result<(), Problem> {
    let token = if is_manager(daemon) {
        Zeroizing::new(node.keys().await?.worker_join_token)
    } else {
        options.token
    };
    if token.is_empty() {
        return Err(Problem::NoToken { socket: engine.socket().to_owned() });
    }
    let manager = first_reachable(managers(daemon)).await?;
    let listen_ip = options.listen_ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
    let advertise_ip = options.advertise_ip.or_else(|| advertised_ip(daemon));
    let body = json!({
        "ListenAddr": SocketAddr::new(listen_ip, manager_port(daemon)),
        "AdvertiseAddr": advertise_ip.map(|ip| ip.to_string()).unwrap_or_default(),
        "DataPathAddr": options.data_path_addr,
        "RemoteAddrs": [manager],
        "JoinToken": *token,
        "Availability": options.availability.as_str_name().to_ascii_lowercase(),
    });
    engine.within(JOIN_TIMEOUT).post("/swarm/join", &body).await.map_err(Problem::Join)
}

/// Activates the node of an engine that joined as paused, unless a drain has begun since.
pub async fn activate(daemon: &Daemon, id: &str) -> Result<(), Problem> {
    let mut control = RequestPath::from(daemon.clone()).backend(Entrance::Daemon).control();
    let activate = |spec: &mut NodeSpec| {
        let annotations = spec.annotations.as_ref();
        let is_draining = annotations.is_some_and(|all| all.labels.contains_key(DRAIN_LABEL));
        if spec.availability() == Availability::Pause && !is_draining {
            spec.set_availability(Availability::Active);
        }
    };
    let activated = machines::modify_stored(&mut control, id, activate).await;
    activated.map_err(|status| Problem::Leader(status.message().to_owned()))
}

/// Returns the port on which the engine will listen if an undo promotes it to a manager. The port
/// cannot be changed after the join.
fn manager_port(daemon: &GetStatusResponse) -> u16 {
    let own = daemon.listen_addr.parse::<SocketAddr>();
    if own.is_ok_and(|addr| addr.port() == MANAGER_PORT) { FALLBACK_PORT } else { MANAGER_PORT }
}

fn is_manager(daemon: &GetStatusResponse) -> bool {
    daemon.role == Role::Manager.organizational_unit()
}

/// Returns the IP address that the daemon advertises, which the engine shares. Returns `None` if
/// the daemon advertises a host name, or the address is unknown.
fn advertised_ip(daemon: &GetStatusResponse) -> Option<IpAddr> {
    let (host, _) = daemon.advertise_addr.rsplit_once(':')?;
    let ip: IpAddr = host.trim_matches(['[', ']']).parse().ok()?;
    (!ip.is_unspecified()).then_some(ip)
}

/// Returns the addresses at which the engine can reach a manager, best first. A local manager's
/// listen address is included, because its advertised address may be reachable only from other
/// machines.
fn managers(daemon: &GetStatusResponse) -> Vec<String> {
    if !is_manager(daemon) {
        return daemon.managers.iter().map(|manager| manager.addr.clone()).collect();
    }
    let listen = daemon.listen_addr.parse().ok().map(|mut addr: SocketAddr| {
        if addr.ip().is_unspecified() {
            addr.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        addr.to_string()
    });
    std::iter::once(daemon.advertise_addr.clone()).chain(listen).collect()
}

/// Returns the first address that accepts a connection. The engine itself would try only one
/// address.
async fn first_reachable(addrs: Vec<String>) -> Result<String, Problem> {
    for addr in &addrs {
        if let Ok(Ok(_)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(addr)).await {
            return Ok(addr.clone());
        }
    }
    Err(Problem::NoManager { addrs: addrs.join(", ") })
}

#[cfg(test)]
mod tests {
    use skep_proto::skep::{DaemonState, ManagerPeer};

    use super::*;

    fn daemon(role: &str, advertise: &str, listen: &str) -> GetStatusResponse {
        let mut status = GetStatusResponse {
            role: role.into(),
            advertise_addr: advertise.into(),
            listen_addr: listen.into(),
            managers: vec![ManagerPeer { node_id: "m2".into(), addr: "192.0.2.2:2377".into() }],
            ..Default::default()
        };
        status.set_state(DaemonState::Active);
        status
    }

    #[test]
    fn the_engine_is_where_the_daemon_is() {
        for (advertise, expected) in [
            ("192.0.2.1:2377", Some("192.0.2.1")),
            ("[2001:db8::1]:7", Some("2001:db8::1")),
            ("0.0.0.0:2377", None),
            ("manager-1:2377", None),
            ("", None),
        ] {
            let ip = advertised_ip(&daemon("swarm-manager", advertise, "0.0.0.0:2377"));
            assert_eq!(ip.map(|ip| ip.to_string()).as_deref(), expected, "{advertise}");
        }
    }

    #[tokio::test]
    async fn the_engine_joins_where_a_manager_answers() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let closed = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let advertised = closed.local_addr().unwrap().to_string();
        drop(closed);

        let all = managers(&daemon("swarm-manager", &advertised, &format!("0.0.0.0:{port}")));
        let open = format!("127.0.0.1:{port}");
        assert_eq!(all, [advertised.clone(), open.clone()]);
        assert_eq!(first_reachable(all).await.unwrap(), open);
        let error = first_reachable(vec![advertised.clone()]).await.unwrap_err().to_string();
        assert!(error.ends_with(&format!("no manager accepts connections at {advertised}")));
        assert_eq!(managers(&daemon("swarm-worker", "", "0.0.0.0:2377")), ["192.0.2.2:2377"]);
    }
}
