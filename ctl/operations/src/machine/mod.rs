//! The machine that skepd is to run on: its ports, its disk and its engine.

use std::{
    collections::BTreeSet,
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use skep_ctl_base::connect::Connection;
use skep_diagnosis::{Action, Finding, Id, Risk, Severity, disk, title};
use skep_docker_client::{Engine, EngineError, Info};
use skep_proto::skep::GetStatusRequest;

/// The port on which Docker Engines discover each other.
const GOSSIP_PORT: u16 = 7946;
/// The default port of managers.
const DEFAULT_PORT: u16 = 2377;
/// The port that is proposed where skepd's is taken.
const OTHER_PORT: u16 = 2378;
/// Timeout of a request to the engine when there is no connection to take it from.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(5);
/// The tables of TCP sockets that Linux has, for IPv4 and IPv6.
const TCP_TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];
/// State of a socket that takes connections, in these tables.
const LISTENS: &str = "0A";

/// The checks of the machine that skepd is to run on.
const CHECKS: &[fn(&MachineState) -> Vec<Finding>] =
    &[swarm_port, gossip_port, disk_space, firewall];

/// Options that describe skepd and the Docker Engine of this machine.
#[derive(Clone, Debug, clap::Args)]
pub struct Machine {
    /// Socket of the Docker Engine of this machine
    #[arg(
        long,
        env = "SKEP_DOCKER_SOCKET",
        value_name = "PATH",
        default_value = "/var/run/docker.sock"
    )]
    docker_socket: PathBuf,
    /// Listen address of skepd on this machine
    #[arg(long, env = "SKEP_LISTEN", value_name = "ADDR", default_value = "0.0.0.0:2377")]
    listen: SocketAddr,
    /// State folder of skepd on this machine
    #[arg(long, env = "SKEP_STATE_DIR", value_name = "DIR", default_value = "/var/lib/skep")]
    state_dir: PathBuf,
}

impl Machine {
    /// Returns the socket of the machine's Docker Engine.
    pub fn docker_socket(&self) -> &Path {
        &self.docker_socket
    }

    /// Returns the state folder of skepd.
    pub fn state_dir(&self) -> &Path {
        &self.state_dir
    }

    /// Checks whether skepd can run on this machine. `connection` is used to ask whether one is a
    /// manager here already; `None` means that none runs.
    pub async fn findings(&self, connection: Option<&Connection>) -> Vec<Finding> {
        let state = self.look(connection).await;
        CHECKS.iter().flat_map(|check| check(&state)).collect()
    }

    async fn look(&self, connection: Option<&Connection>) -> MachineState {
        let skepd_listens = match connection {
            Some(manager) => {
                let request = manager.request(GetStatusRequest {});
                manager.daemon().get_status(request).await.is_ok()
            }
            None => false,
        };
        // A stock manager is an engine; elsewhere there may be none.
        let is_stock = connection.is_some() && !skepd_listens;
        let has_engine = is_stock || self.docker_socket.exists();
        let limit = connection.map_or(ENGINE_TIMEOUT, Connection::timeout);
        let engine = if has_engine {
            Engine::new(&self.docker_socket).within(limit).info().await.map(Some)
        } else {
            Ok(None)
        };
        MachineState {
            docker_socket: self.docker_socket.clone(),
            listen: self.listen,
            state_dir: self.state_dir.clone(),
            skepd_listens,
            engine,
            listening: listening(),
            free_bytes: disk::space(&self.state_dir).map(|space| space.free_bytes),
        }
    }
}

/// The state of the machine, with an error for each part that cannot be read.
#[derive(Debug)]
struct MachineState {
    /// The engine's socket.
    pub docker_socket: PathBuf,
    /// The listen address of skepd.
    pub listen: SocketAddr,
    /// The state folder of skepd.
    pub state_dir: PathBuf,
    /// A skepd is a manager here already, so its ports are its own.
    pub skepd_listens: bool,
    /// The engine's information, or `None` if the machine has no engine.
    pub engine: Result<Option<Info>, EngineError>,
    /// The TCP ports that are in use.
    pub listening: io::Result<BTreeSet<u16>>,
    /// Space for skepd's state.
    pub free_bytes: io::Result<u64>,
}

impl MachineState {
    fn engine(&self) -> Option<&Info> {
        self.engine.as_ref().ok().and_then(Option::as_ref)
    }

    fn is_taken(&self, port: u16) -> bool {
        !self.skepd_listens && self.listening.as_ref().is_ok_and(|ports| ports.contains(&port))
    }
}

/// Checks that the listen port of skepd is free. It needs a port of its own for the other nodes.
fn swarm_port(state: &MachineState) -> Vec<Finding> {
    const ID: Id = Id::SwarmPort;
    let port = state.listen.port();
    if let Err(error) = &state.listening {
        let what = format!("cannot read the ports in use on this machine: {error}");
        let advice = "Make sure that the ports of skepd are free.";
        return vec![
            Finding::new(ID, Severity::Unchecked, title!("the ports in use are unknown"), what)
                .advice(Risk::None, advice)
                .actions([Action::shell(Risk::None, "ss -ltnp")]),
        ];
    }
    if !state.is_taken(port) {
        return Vec::new();
    }

    let is_manager = state.engine().is_some_and(|engine| engine.swarm.control_available);
    let owner = if is_manager { "this machine's Docker Engine" } else { "another program" };
    let what = format!("{owner} uses TCP port {port}, the listen port of skepd");
    if is_manager && port == DEFAULT_PORT && !state.is_taken(OTHER_PORT) {
        let advice = format!(
            "Without --listen, skepd uses port {OTHER_PORT}. Open it in the firewall for all nodes."
        );
        return vec![
            Finding::warning(ID, title!("the swarm port is in use"), what)
                .advice(Risk::None, advice),
        ];
    }

    let advice = "Set another listen port for skepd, or run it on another machine.";
    let other = SocketAddr::new(state.listen.ip(), OTHER_PORT).to_string();
    vec![
        Finding::warning(ID, title!("the swarm port is in use"), what)
            .advice(Risk::None, advice)
            .actions([Action::run(Risk::None, ["skepd", "--listen", &other])]),
    ]
}

/// Engines join the gossip network at the managers. The port may only be used by an engine of the
/// swarm.
fn gossip_port(state: &MachineState) -> Vec<Finding> {
    let engine_has_it = state.engine().is_some_and(|engine| engine.swarm.is_active());
    if engine_has_it || !state.is_taken(GOSSIP_PORT) {
        return Vec::new();
    }
    let what = format!(
        "another program uses TCP port {GOSSIP_PORT}, which Docker Engines need for discovery"
    );
    let advice = "Stop it, or run skepd on another machine.";
    let who = Action::shell(Risk::None, format!("ss -ltnp 'sport = :{GOSSIP_PORT}'"));
    vec![
        Finding::warning(Id::GossipPort, title!("another program uses the gossip port"), what)
            .advice(Risk::None, advice)
            .actions([who]),
    ]
}

fn disk_space(state: &MachineState) -> Vec<Finding> {
    let free = state.free_bytes.as_ref().copied().map_err(io::Error::to_string);
    let free = free.as_ref().copied().map_err(String::as_str);
    disk::check_free(&state.state_dir, free).into_iter().collect()
}

/// Engines whose firewall is nftables refuse swarm mode, unless a feature is on.
fn firewall(state: &MachineState) -> Vec<Finding> {
    const ID: Id = Id::NftablesFirewall;
    if let Err(error) = &state.engine {
        let (socket, cause) = (state.docker_socket.display(), error.cause());
        let what =
            format!("cannot read the firewall backend of the Docker Engine at {socket}: {cause}");
        let advice =
            "Start Docker if it is stopped. Else run the check as root, or set --docker-socket.";
        return vec![
            Finding::new(ID, Severity::Unchecked, title!("the firewall backend is unknown"), what)
                .advice(Risk::None, advice),
        ];
    }
    // An engine that is in a swarm has that feature.
    let outside = state.engine().filter(|engine| !engine.swarm.is_active());
    if !outside.is_some_and(|engine| engine.firewall_backend.driver.starts_with("nftables")) {
        return Vec::new();
    }
    let what = "the Docker Engine of this machine uses the nftables firewall backend, which does not support swarm mode by default";
    let advice =
        "Set \"firewall-backend\": \"iptables\" in /etc/docker/daemon.json and restart the engine.";
    vec![
        Finding::warning(ID, title!("the engine uses the nftables firewall backend"), what)
            .advice(Risk::StopsTasks, advice)
            .actions([Action::shell(Risk::StopsTasks, "systemctl restart docker")]),
    ]
}

/// Returns the TCP ports that have a listener on any address, without binding a socket.
fn listening() -> io::Result<BTreeSet<u16>> {
    let mut ports = BTreeSet::new();
    for path in TCP_TABLES {
        match fs::read_to_string(path) {
            Ok(table) => ports.extend(table.lines().filter_map(listening_port)),
            // A machine may be without IPv6.
            Err(error) if error.kind() == io::ErrorKind::NotFound && path != TCP_TABLES[0] => {}
            Err(error) => return Err(error),
        }
    }
    Ok(ports)
}

/// Parses a line of the kernel's socket table, such as `0: 0100007F:1F90 00000000:0000 0A …`.
/// Returns the local port if the socket is listening.
fn listening_port(line: &str) -> Option<u16> {
    let mut fields = line.split_whitespace().skip(1);
    let (_, port) = fields.next()?.rsplit_once(':')?;
    (fields.nth(1)? == LISTENS).then(|| u16::from_str_radix(port, 16).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;
    use skep_docker_client::{FirewallBackend, SwarmInfo};

    fn healthy() -> MachineState {
        MachineState {
            docker_socket: "/var/run/docker.sock".into(),
            listen: "0.0.0.0:2377".parse().unwrap(),
            state_dir: "/".into(),
            skepd_listens: false,
            engine: Ok(None),
            listening: Ok(BTreeSet::new()),
            free_bytes: Ok(u64::MAX),
        }
    }

    fn engine(is_manager: bool, firewall: &str) -> Result<Option<Info>, EngineError> {
        let swarm = SwarmInfo {
            local_node_state: "active".into(),
            control_available: is_manager,
            ..Default::default()
        };
        let firewall_backend = FirewallBackend { driver: firewall.into() };
        Ok(Some(Info { swarm, firewall_backend, ..Default::default() }))
    }

    /// "id severity" of each finding.
    fn found(state: &MachineState) -> Vec<String> {
        let found = CHECKS.iter().flat_map(|check| check(state));
        found.map(|finding| format!("{} {:?}", finding.id, finding.severity)).collect()
    }

    #[test]
    fn each_problem_of_the_machine_is_found() {
        let ports = |ports: &[u16]| Ok(ports.iter().copied().collect());
        let manager = || engine(true, "iptables");
        let denied = || io::Error::from(io::ErrorKind::PermissionDenied);
        let table: [(MachineState, &[&str]); 11] = [
            (healthy(), &[]),
            (
                MachineState { listening: ports(&[2377, 7946]), engine: manager(), ..healthy() },
                &["swarm-port Warning"],
            ),
            (
                MachineState { listening: ports(&[2377, 7946]), skepd_listens: true, ..healthy() },
                &[],
            ),
            (
                MachineState {
                    listening: ports(&[2377, 7946]),
                    engine: manager(),
                    listen: "0.0.0.0:2378".parse().unwrap(),
                    ..healthy()
                },
                &[],
            ),
            (MachineState { listening: ports(&[7946]), ..healthy() }, &["gossip-port Warning"]),
            (MachineState { listening: Err(denied()), ..healthy() }, &["swarm-port Unchecked"]),
            (MachineState { free_bytes: Ok(0), ..healthy() }, &["disk-space Problem"]),
            (MachineState { free_bytes: Err(denied()), ..healthy() }, &["disk-space Unchecked"]),
            (MachineState { engine: engine(true, "nftables"), ..healthy() }, &[]),
            (
                MachineState {
                    engine: engine(false, "nftables").map(|found| {
                        found.map(|engine| Info { swarm: SwarmInfo::default(), ..engine })
                    }),
                    ..healthy()
                },
                &["nftables-firewall Warning"],
            ),
            (
                MachineState {
                    engine: Err(Engine::new("docker.sock".as_ref()).failed(denied())),
                    ..healthy()
                },
                &["nftables-firewall Unchecked"],
            ),
        ];

        for (state, expected) in table {
            assert_eq!(found(&state), expected, "{state:?}");
        }
    }

    #[test]
    fn ports_are_read_off_the_systems_table() {
        let table = [
            ("  sl  local_address rem_address   st tx_queue", None),
            ("   0: 00000000:0949 00000000:0000 0A 00000000:00000000 00:0", Some(2377)),
            ("   1: 0100007F:1F0A 0100007F:C350 01 00000000:00000000 00:0", None),
            (
                "   0: 00000000000000000000000000000000:1F0A 00000000000000000000000000000000:0000 0A 0",
                Some(7946),
            ),
            ("   0: 00000000:XXXX 00000000:0000 0A", None),
            ("", None),
        ];
        for (line, expected) in table {
            assert_eq!(listening_port(line), expected, "{line}");
        }
    }

    #[test]
    fn a_port_that_is_listened_on_here_is_seen() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(listening().unwrap().contains(&listener.local_addr().unwrap().port()));
    }
}
