//! The command line of `skepd`, also as environment variables.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _},
    path::PathBuf,
};

use clap::{ArgAction, Args, Parser, Subcommand, ValueEnum, builder::BoolishValueParser};
use serde::{Deserialize, Serialize};
use skep_backups::state::BackupOptions;
use skep_engine::socket_mounts::helper;
use skep_input::{InvalidValue, trimmed};
use skep_logging::LogFormat;
use skep_node::config::MANAGER_PORT;

/// Default state folder.
pub const DEFAULT_STATE_DIR: &str = "/var/lib/skep";
/// The default path of the control socket, through which operators reach a daemon.
pub const DEFAULT_CONTROL: &str = "/run/skep/control.sock";
/// The most managers of `skepd dev`.
pub const DEV_MANAGERS_MAX: u8 = 9;

/// The control plane of a container swarm: manager daemon.
///
/// Without --init or --join the daemon resumes the node in its state folder, or waits for
/// `skep swarm init` or `skep swarm join`.
#[derive(Debug, Parser)]
#[command(
    name = "skepd",
    version,
    args_conflicts_with_subcommands = true,
    args_override_self = true
)]
pub struct Options {
    /// A subcommand.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// How the daemon runs.
    #[command(flatten)]
    pub daemon: DaemonOptions,
}

/// Subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a swarm on loopback, with real managers and simulated workers, in a temporary folder.
    Dev(DevOptions),
    /// Replace the socket in a container. The daemon runs this itself.
    #[command(name = helper::SUBCOMMAND, hide = true)]
    ReplaceSocket(helper::Replacement),
    /// Stop this machine's tasks before Docker stops. skep-shutdown.service runs this.
    #[command(hide = true)]
    StopTasks {
        /// The daemon's socket.
        #[arg(long, env = "SKEP_CONTROL", default_value = DEFAULT_CONTROL)]
        control: PathBuf,
    },
    /// Resume the containers that a backup has left paused. skepd.service runs this at its end.
    #[command(hide = true)]
    ResumeTasks,
}

/// Options of a single daemon.
#[derive(Debug, Args)]
pub struct DaemonOptions {
    /// Folder for the node's certificate, keys and raft state.
    #[arg(long, env = "SKEP_STATE_DIR", value_name = "DIR", default_value = DEFAULT_STATE_DIR)]
    pub state_dir: PathBuf,
    /// For several daemons on one machine: keep the state and the sockets in this folder. By
    /// default, the node has the folder's name, and listens on a free port of 127.0.0.1.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["state_dir", "control"])]
    pub dir: Option<PathBuf>,
    /// Run as a manager of `skepd dev`, which simulates the engine and owns standard input.
    #[arg(long, hide = true, requires = "dir")]
    pub dev_manager: bool,
    /// Listen address for other nodes [default: 0.0.0.0 and the port that this node had before,
    /// else 2377; 2378 if 2377 is in use when it joins].
    #[arg(long, env = "SKEP_LISTEN", value_name = "ADDR", value_parser = listen)]
    pub listen: Option<SocketAddr>,
    /// host:port that other nodes reach this one by [default: the listen address, or the address of
    /// the interface that leads to the manager being joined].
    #[arg(long, env = "SKEP_ADVERTISE", value_name = "ADDR")]
    pub advertise: Option<String>,
    /// Unix socket for operators, created with mode 0600.
    #[arg(long, env = "SKEP_CONTROL", value_name = "PATH", default_value = DEFAULT_CONTROL)]
    pub control: PathBuf,
    /// Serve Prometheus metrics on http://ADDR/metrics [default: off].
    #[arg(long, env = "SKEP_METRICS", value_name = "ADDR", value_parser = socket_addr)]
    pub metrics: Option<SocketAddr>,
    /// Name that this node reports [default: the machine's].
    #[arg(long, env = "SKEP_HOSTNAME", value_name = "NAME")]
    pub hostname: Option<String>,
    /// Availability of a new node. This daemon runs no tasks itself: it rejects those that it is
    /// assigned.
    #[arg(long, env = "SKEP_AVAILABILITY", value_enum, ignore_case = true, default_value_t = Availability::Drain)]
    pub availability: Availability,
    /// Log format.
    #[arg(long, env = "SKEP_LOG_FORMAT", value_enum, ignore_case = true, default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
    /// Log level: error, warn, info, debug or trace, also per module as in `info,skep_raft=debug`.
    #[arg(long, env = "SKEP_LOG_LEVEL", value_name = "LEVEL", default_value = "info")]
    pub log_level: String,
    /// Initialize a new swarm, unless the state folder already has one.
    #[arg(long, env = "SKEP_INIT", value_parser = BoolishValueParser::new(), conflicts_with = "join")]
    pub init: bool,
    /// With --init: address pools that networks get their subnets from, in CIDR form [default:
    /// 10.0.0.0/8].
    #[arg(
        long,
        env = "SKEP_DEFAULT_ADDR_POOL",
        value_name = "CIDR",
        value_delimiter = ',',
        value_parser = trimmed,
        requires = "init"
    )]
    pub default_addr_pool: Vec<String>,
    /// With --init: mask length of the subnets that are cut from the pools [default: 24].
    #[arg(
        long,
        env = "SKEP_DEFAULT_ADDR_POOL_MASK_LENGTH",
        value_name = "BITS",
        requires = "init"
    )]
    pub default_addr_pool_mask_length: Option<u32>,
    /// With --init: UDP port of the traffic between nodes in overlay networks [default: 4789].
    #[arg(long, env = "SKEP_DATA_PATH_PORT", value_name = "PORT", requires = "init")]
    pub data_path_port: Option<u32>,
    /// Join the swarm of the manager at this address, unless the state folder already has one.
    #[arg(long, env = "SKEP_JOIN", value_name = "ADDR", requires = "token")]
    pub join: Option<String>,
    /// Join token for a worker or a manager.
    #[arg(long, env = "SKEP_TOKEN", value_name = "TOKEN", hide_env_values = true)]
    pub token: Option<String>,
    /// File with the unlock key, for an unattended start of a locked manager.
    #[arg(long, env = "SKEP_UNLOCK_KEY_FILE", value_name = "F")]
    pub unlock_key_file: Option<PathBuf>,
    /// Make this manager the only one of its swarm and keep the swarm's objects. For a
    /// permanently lost quorum; use it for one start only.
    #[arg(long, env = "SKEP_FORCE_NEW_CLUSTER", value_parser = BoolishValueParser::new(), conflicts_with_all = ["init", "join"])]
    pub force_new_cluster: bool,
    // A heading of the help applies to all later fields, so those with one come last.
    /// How Docker's Engine API is served.
    #[command(flatten)]
    pub docker: DockerOptions,
    /// Backups at regular times.
    #[command(flatten)]
    pub backups: BackupOptions,
}

/// Options of Docker's Engine API, for `docker` and other clients of it.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Docker API")]
pub struct DockerOptions {
    /// Serve Docker's Engine API at unix:///PATH or tcp://HOST:PORT; can be repeated; none turns it
    /// off [default: docker.sock beside the control socket].
    #[arg(long, env = "SKEP_DOCKER_API", value_name = "URL", value_delimiter = ',', value_parser = docker_address)]
    pub docker_api: Vec<DockerAddress>,
    /// This machine's Docker Engine, which answers at --docker-api all that is not about the swarm:
    /// unix:///PATH, auto or none. The systemd unit sets auto.
    #[arg(long, env = "SKEP_ENGINE", value_name = "URL", default_value = "none", value_parser = engine)]
    pub engine: EngineOption,
    /// Make the engine of --engine a worker of the swarm that this daemon is in: true or false.
    #[arg(
        long,
        env = "SKEP_ENGINE_WORKER",
        value_name = "BOOL",
        action = ArgAction::Set,
        default_value_t = true,
        value_parser = BoolishValueParser::new()
    )]
    pub engine_worker: bool,
    /// What managers may do with the containers of tasks on that engine: all (also exec, cp and
    /// port-forward), usage or none.
    #[arg(long, env = "SKEP_CONTAINER_ACCESS", value_name = "all|usage|none", default_value = "all", value_parser = container_access)]
    pub container_access: skep_proto::skep::ContainerAccess,
    /// Group whose members may use the sockets of --docker-api, by name or number [default: the
    /// group and mode of the engine's socket].
    #[arg(long, env = "SKEP_DOCKER_API_GROUP", value_name = "GROUP")]
    pub docker_api_group: Option<String>,
    /// Certificate of --docker-api tcp://…, as a PEM file.
    #[arg(long, env = "SKEP_DOCKER_API_TLS_CERT", value_name = "F", requires_all = ["docker_api_tls_key", "docker_api_tls_ca"])]
    pub docker_api_tls_cert: Option<PathBuf>,
    /// Key of that certificate.
    #[arg(
        long,
        env = "SKEP_DOCKER_API_TLS_KEY",
        value_name = "F",
        requires = "docker_api_tls_cert"
    )]
    pub docker_api_tls_key: Option<PathBuf>,
    /// CA of the certificates that clients must have.
    #[arg(
        long,
        env = "SKEP_DOCKER_API_TLS_CA",
        value_name = "F",
        requires = "docker_api_tls_cert"
    )]
    pub docker_api_tls_ca: Option<PathBuf>,
}

/// Where Docker's Engine API is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DockerAddress {
    /// A unix socket.
    Unix(PathBuf),
    /// A TCP address, with TLS unless it is on loopback.
    Tcp(SocketAddr),
    /// The API is not served.
    None,
}

/// The value of `--engine`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum EngineOption {
    /// Use no engine.
    #[default]
    None,
    /// Use this machine's engine, if one is installed.
    Auto,
    /// Use the engine at this socket.
    Socket(PathBuf),
}

fn engine(text: &str) -> Result<EngineOption, InvalidValue> {
    match docker_address(text) {
        Ok(DockerAddress::Unix(path)) => Ok(EngineOption::Socket(path)),
        Ok(DockerAddress::None) => Ok(EngineOption::None),
        _ if text.trim() == "auto" => Ok(EngineOption::Auto),
        _ => Err(InvalidValue::new(
            "write auto, none or unix:///PATH, for example unix:///var/run/docker.sock",
        )),
    }
}

fn docker_address(text: &str) -> Result<DockerAddress, InvalidValue> {
    let text = text.trim();
    if text == "none" {
        return Ok(DockerAddress::None);
    }
    match text.split_once("://") {
        Some(("unix", path)) if path.starts_with('/') => Ok(DockerAddress::Unix(path.into())),
        Some(("tcp", addr)) => socket_addr(addr).map(DockerAddress::Tcp),
        None if text.starts_with('/') => Ok(DockerAddress::Unix(text.into())),
        _ => Err(InvalidValue::new("write unix:///PATH, tcp://IP:PORT or none")),
    }
}

/// Options of `skepd dev`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct DevOptions {
    /// What to do to the swarm that runs in another terminal.
    #[command(subcommand)]
    pub action: Option<DevAction>,
    /// Managers to start.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=i64::from(DEV_MANAGERS_MAX)))]
    pub managers: u8,
    /// Workers to start; they simulate their tasks.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u16).range(..=10_000))]
    pub workers: u16,
    /// Deploy a sample Compose project, a canary and a failing service.
    #[arg(long)]
    pub demo: bool,
    /// Log format.
    #[arg(long, env = "SKEP_LOG_FORMAT", value_enum, ignore_case = true, default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
    /// Log level: error, warn, info, debug or trace, also per module as in `info,skep_raft=debug`.
    #[arg(long, env = "SKEP_LOG_LEVEL", value_name = "LEVEL", default_value = "warn")]
    pub log_level: String,
}

/// The subcommands of `skepd dev`. They find the swarm through `SKEP_SOCKET`.
#[derive(Debug, Deserialize, Serialize, Subcommand)]
pub enum DevAction {
    /// Kill a manager of the running swarm with SIGKILL, and wait for the leader.
    Kill {
        /// Its name [default: the leader].
        name: Option<String>,
    },
    /// Start a killed manager again.
    Start {
        /// Its name [default: all that do not run].
        name: Option<String>,
    },
    /// Start another manager, which joins with the token.
    Add,
    /// Demote and remove a manager, and try its raft ID and its certificate afterwards.
    Remove {
        /// Its name [default: the newest one].
        name: Option<String>,
    },
    /// Call the raft services with a worker's certificate, and print the refusals.
    CallAsWorker,
}

/// Parses an address to listen on for other nodes; the port may be left out.
fn listen(text: &str) -> Result<SocketAddr, InvalidValue> {
    match text.trim().parse::<IpAddr>() {
        Ok(ip) => Ok(SocketAddr::new(ip, MANAGER_PORT)),
        Err(_) => socket_addr(text),
    }
}

/// Parses an address to listen on: `IP:PORT`, `NAME:PORT`, or `:PORT` for every interface.
fn socket_addr(text: &str) -> Result<SocketAddr, InvalidValue> {
    let expected = || InvalidValue::new("write IP:PORT, for example 127.0.0.1:9323");
    let text = text.trim();
    if let Some(port) = text.strip_prefix(':') {
        let port = port.parse().map_err(|_| expected())?;
        return Ok(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port));
    }
    let found: Vec<SocketAddr> = match text.parse() {
        Ok(addr) => return Ok(addr),
        Err(_) => text.to_socket_addrs().map_err(|_| expected())?.collect(),
    };
    found.iter().find(|a| a.is_ipv4()).or(found.first()).copied().ok_or_else(expected)
}

/// Whether a node is offered tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Availability {
    /// Accepts tasks.
    Active,
    /// Keeps its tasks, accepts no new ones.
    Pause,
    /// Runs nothing.
    Drain,
}

impl Availability {
    /// Converts to the protocol's type.
    pub fn to_wire(self) -> skep_proto::swarmkit::node_spec::Availability {
        use skep_proto::swarmkit::node_spec::Availability as Wire;
        match self {
            Availability::Active => Wire::Active,
            Availability::Pause => Wire::Pause,
            Availability::Drain => Wire::Drain,
        }
    }
}

fn container_access(text: &str) -> Result<skep_proto::skep::ContainerAccess, InvalidValue> {
    let name = format!("CONTAINER_ACCESS_{}", text.trim().to_ascii_uppercase());
    skep_proto::skep::ContainerAccess::from_str_name(&name)
        .ok_or_else(|| InvalidValue::new("write all, usage or none"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        Options::command().debug_assert();
    }

    #[test]
    fn addresses_are_taken_as_people_write_them() {
        for (typed, expected) in [
            ("0.0.0.0:2377", "0.0.0.0:2377"),
            ("192.0.2.1", "192.0.2.1:2377"),
            ("::1", "[::1]:2377"),
            (":2378", "0.0.0.0:2378"),
            ("localhost:1", "127.0.0.1:1"),
        ] {
            assert_eq!(listen(typed), Ok(expected.parse().unwrap()), "{typed}");
        }
        for typed in ["", "eth0", ":", "127.0.0.1:x", "127.0.0.1:70000"] {
            assert!(socket_addr(typed).is_err(), "{typed}");
        }
    }

    #[test]
    fn the_docker_api_has_addresses_as_the_docker_daemon_has_them() {
        let unix = |path: &str| Ok(DockerAddress::Unix(path.into()));
        for (typed, expected) in [
            ("unix:///run/skep/docker.sock", unix("/run/skep/docker.sock")),
            ("/run/docker.sock", unix("/run/docker.sock")),
            ("tcp://127.0.0.1:2375", Ok(DockerAddress::Tcp("127.0.0.1:2375".parse().unwrap()))),
            ("none", Ok(DockerAddress::None)),
        ] {
            assert_eq!(docker_address(typed), expected, "{typed}");
        }
        for typed in ["", "unix://run/x", "http://127.0.0.1:1", "tcp://127.0.0.1", "fd://"] {
            assert!(docker_address(typed).is_err(), "{typed}");
        }
    }

    #[test]
    fn pools_may_have_white_space_after_the_comma() {
        let line = ["skepd", "--init", "--default-addr-pool", "10.1.0.0/16, 10.2.0.0/16"];
        let options = Options::try_parse_from(line).unwrap().daemon;
        assert_eq!(options.default_addr_pool, ["10.1.0.0/16", "10.2.0.0/16"]);
    }

    #[test]
    fn join_needs_a_token_and_conflicts_with_init() {
        let parse = |args: &[&str]| Options::try_parse_from([&["skepd"], args].concat());
        assert!(parse(&["--join", "10.0.0.1:2377", "--token", "T"]).is_ok());
        assert!(parse(&["--join", "10.0.0.1:2377"]).is_err());
        assert!(parse(&["--init", "--join", "10.0.0.1:2377", "--token", "T"]).is_err());
        assert!(parse(&["--init", "--force-new-cluster"]).is_err());
        let pools = ["--default-addr-pool", "10.1.0.0/16,10.2.0.0/16", "--data-path-port", "4790"];
        assert!(parse(&pools).is_err(), "they belong to the cluster, which is there already");
        let options = parse(&[&["--init"], &pools[..]].concat()).unwrap().daemon;
        assert_eq!(options.default_addr_pool, ["10.1.0.0/16", "10.2.0.0/16"]);
        assert_eq!(options.data_path_port, Some(4790));
    }
}
