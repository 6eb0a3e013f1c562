//! Binds a socket to each port, so that no other program or service can have it.

use std::{collections::BTreeMap, future::pending, io};

use skep_objects::network::local_ports::LocalPort;
use skep_proto::skep::{self, LocalPorts};
use tokio::{
    net::{TcpListener, TcpSocket, UdpSocket},
    task::{AbortHandle, JoinSet},
};
use tracing::info;

use super::{
    targets::{Found, Targets},
    tcp, udp,
};

#[derive(Default)]
pub struct Sockets {
    /// The task that owns the socket of each open port, by the service's ID and the port.
    open: BTreeMap<(String, String), AbortHandle>,
    tasks: JoinSet<()>,
}

impl Sockets {
    /// Closes the ports that are not wanted, opens the others in order, and returns their states.
    pub async fn update(&mut self, wanted: &LocalPorts, found: &Found) -> LocalPorts {
        let key = |port: &skep::LocalPort| (port.service_id.clone(), port.port.clone());
        let mut before = std::mem::take(&mut self.open);
        self.open.extend(wanted.ports.iter().filter_map(|port| before.remove_entry(&key(port))));
        // Another service may get one of these ports now, so they must be closed first.
        before.values().for_each(AbortHandle::abort);
        for _ in before.values() {
            self.tasks.join_next().await;
        }

        let mut states = wanted.clone();
        // A service that changes the target of its port keeps the port.
        let has_changed = |id: &String| before.keys().any(|(service_id, _)| service_id == id);
        let mut in_order = Vec::from_iter(&mut states.ports);
        in_order.sort_by_cached_key(|state| !has_changed(&state.service_id));
        for state in in_order {
            if self.open.contains_key(&key(state)) {
                continue;
            }
            match self.bind(&state.port, found.of(&state.service_id)).await {
                Ok(task) => {
                    info!(port = state.port, service = state.service_id, "opened a port");
                    self.open.insert(key(state), task);
                }
                Err(error) => state.error = error.to_string(),
            }
        }
        states
    }

    /// The relay hides the client's address. So it serves only where `docker-proxy` does the same:
    /// on loopback and IPv6 addresses. Any other socket accepts nothing.
    async fn bind(&mut self, port: &str, targets: Targets) -> io::Result<AbortHandle> {
        let port: LocalPort = port.parse().map_err(io::Error::other)?;
        let (address, is_udp) = port.socket();
        let is_relayed = address.is_ipv6() || port.is_on_loopback();
        Ok(match (is_relayed, is_udp) {
            (true, true) => {
                self.tasks.spawn(udp::serve(UdpSocket::bind(address).await?, targets, port.target))
            }
            (true, false) => {
                let listener = TcpListener::bind(address).await?;
                self.tasks.spawn(tcp::serve(listener, targets, port.target))
            }
            (false, true) => self.tasks.spawn(hold(UdpSocket::bind(address).await?)),
            (false, false) => {
                let socket = TcpSocket::new_v4()?;
                // The option ignores closed connections. If it stayed on, others could bind too.
                socket.set_reuseaddr(true)?;
                socket.bind(address)?;
                socket.set_reuseaddr(false)?;
                self.tasks.spawn(hold(socket))
            }
        })
    }
}

async fn hold(_socket: impl Send) {
    pending().await
}
