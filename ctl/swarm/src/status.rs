//! `skep status`: what this daemon is at the moment.

use std::{
    io::ErrorKind,
    os::unix::net::UnixStream,
    path::{self, Path},
    time::Duration,
};

use serde_json::{Value, json};
use skep_client::machines::own_id;
use skep_ctl_base::{
    errors::{Failure, advice, state_hint},
    output::{Format, InspectOptions, Output},
    target::Target,
    wait::{Messages, Progress, Wait},
};
use skep_ctl_operations::cluster::cluster;
use skep_diagnosis::{Action, addresses, clones};
use skep_docker_json::time::timestamp;
use skep_proto::skep::{DaemonState, GetStatusRequest, GetStatusResponse, GossipPort};

use crate::network::shortages;

/// Show the state of the daemon
#[derive(Debug, clap::Args)]
pub struct StatusCommand {
    /// Wait until the daemon is active and, on a manager, the swarm has a leader and a quorum; exit
    /// code 3 on timeout
    #[arg(long, value_name = "DURATION", value_parser = skep_input::duration::duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    options: InspectOptions,
}

impl StatusCommand {
    /// Prints the state. It opens the socket itself, since with `--wait` the daemon may not even be
    /// there yet.
    pub async fn run(self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let status = match self.wait {
            None => ask(target, timeout).await?,
            Some(limit) => ready(target, timeout, limit).await?,
        };
        if self.options.format != Format::Table {
            return output.inspect(&[whole(&status)], &self.options);
        }
        print(&mut output, &status)?;
        if let Some(command) = target.socket().ok().and_then(docker_host) {
            output.line(format!("{:<13}{command}", "Docker API:"))?;
        }
        if status.state() == DaemonState::Active && status.role == "swarm-manager" {
            shortages::warn(&target.open_any_version(timeout).await?).await;
        }
        Ok(())
    }
}

/// Returns the shell command that points `docker` at the daemon, if the daemon's Docker socket is
/// at its default path.
fn docker_host(control: &Path) -> Option<String> {
    let socket = path::absolute(control.with_file_name("docker.sock")).ok()?;
    // The file alone proves nothing: a daemon that was killed leaves it behind.
    let is_there = match UnixStream::connect(&socket) {
        Ok(_) => true,
        Err(error) => error.kind() == ErrorKind::PermissionDenied,
    };
    let address = format!("unix://{}", socket.display());
    // A path with a NUL, which cannot be quoted, does not exist.
    let address = shlex::try_quote(&address).ok().filter(|_| is_there)?;
    Some(format!("export DOCKER_HOST={address}"))
}

/// Asks the daemon for its status.
pub(crate) async fn ask(target: &Target, timeout: Duration) -> Result<GetStatusResponse, Failure> {
    let connection = target.open_any_version(timeout).await?;
    let reply = connection.daemon().get_status(connection.request(GetStatusRequest {})).await;
    Ok(reply.map_err(Failure::call("read the state of the daemon"))?.into_inner())
}

async fn ready(
    target: &Target,
    timeout: Duration,
    limit: Duration,
) -> Result<GetStatusResponse, Failure> {
    let mut hint = "the daemon does not respond; check its log, or restart it".to_owned();
    // Here every error means "not ready yet", for as long as the user has asked.
    let poll = async || {
        match ask(target, timeout).await {
            Ok(status) if is_active_worker(&status) => return Ok(Progress::Done(status)),
            Ok(status) => match state_hint(&status) {
                Some(state) => hint = state,
                None => {
                    // Set first, because the timeout may expire during the call.
                    hint = "the swarm has no leader or no quorum, see 'skep raft status'".into();
                    if can_be_read(target, timeout).await {
                        return Ok(Progress::Done(status));
                    }
                }
            },
            Err(failure) => hint = failure.to_string(),
        }
        Ok(Progress::Running(String::new()))
    };
    let ready = Wait::new(Some(limit), true).poll(poll).await;
    ready.map_err(|stop| {
        stop.into_failure(Messages {
            timed_out: "the daemon did not become ready".into(),
            interrupted: format!("interrupted; {hint}"),
            hint,
        })
    })
}

fn is_active_worker(status: &GetStatusResponse) -> bool {
    status.state() == DaemonState::Active && status.role == "swarm-worker"
}

/// Whether the swarm answers a question: only a leader with a quorum behind it does.
async fn can_be_read(target: &Target, limit: Duration) -> bool {
    match target.open_any_version(limit).await {
        Ok(connection) => cluster(&connection).await.is_ok(),
        Err(_) => false,
    }
}

fn word(state: DaemonState) -> &'static str {
    match state {
        DaemonState::Unspecified => "unknown",
        DaemonState::Inactive => "inactive",
        DaemonState::Pending => "pending",
        DaemonState::Active => "active",
        DaemonState::Locked => "locked",
        DaemonState::Error => "error",
    }
}

/// Prints the daemon's status as text.
pub(crate) fn print(output: &mut Output, status: &GetStatusResponse) -> Result<(), Failure> {
    let role = status.role.strip_prefix("swarm-").unwrap_or(&status.role);
    let role = if status.is_leader { format!("{role} (leader)") } else { role.to_owned() };
    let managers: Vec<String> =
        status.managers.iter().map(|m| format!("{} ({})", m.addr, m.node_id)).collect();
    let lines = [
        ("State", word(status.state()).to_owned()),
        ("Error", status.error.clone()),
        ("Version", status.version.clone()),
        ("Node ID", own_id(status).to_owned()),
        (
            "Daemon ID",
            if own_id(status) == status.node_id { String::new() } else { status.node_id.clone() },
        ),
        ("Cluster ID", status.cluster_id.clone()),
        ("Role", role),
        ("Hostname", status.hostname.clone()),
        ("Listens on", status.listen_addr.clone()),
        ("Reached by", status.advertise_addr.clone()),
        ("Managers", managers.join(", ")),
        ("Engine", status.engine_socket.clone()),
        ("Warning", lost_address(status).unwrap_or_default()),
        ("Warning", status.engine_problem.clone()),
        ("Gossip port", gossip_port(status)),
        ("Certificate", expiry(status).map(|t| format!("valid until {t}")).unwrap_or_default()),
        ("What to do", what_to_do(status).unwrap_or_default()),
    ];
    for (name, value) in lines.iter().filter(|(_, value)| !value.is_empty()) {
        output.line(format!("{:<13}{value}", format!("{name}:")))?;
    }

    if !status.original.is_empty() {
        for action in clones::reset("skep") {
            output.line(format!("{:<15}{}", "", action.line()))?;
        }
        output.line(format!("{:<13}{}", "", clones::KEEP))?;
    }
    Ok(())
}

fn lost_address(status: &GetStatusResponse) -> Option<String> {
    Some(format!("This machine {}", addresses::cause(status.lost_address.as_ref()?)))
}

/// A lost address comes first, because it causes other errors.
fn what_to_do(status: &GetStatusResponse) -> Option<String> {
    if !status.original.is_empty() {
        return Some(clones::RESET.to_owned());
    }
    let is_well = status.state() == DaemonState::Active && status.error.is_empty();
    let Some(address) = &status.lost_address else { return advice(status).filter(|_| !is_well) };
    let remedy = addresses::remedy(address);
    let parts = std::iter::once(remedy.text).chain(remedy.actions.iter().map(Action::line));
    Some(parts.collect::<Vec<_>>().join(" "))
}

/// Describes which program holds the gossip port, on which Docker Engines find each other.
fn gossip_port(status: &GetStatusResponse) -> String {
    match status.gossip_port() {
        GossipPort::Unspecified => String::new(),
        GossipPort::Manager => "this manager, for the discovery of Docker Engines".into(),
        GossipPort::Engine => {
            format!("the Docker Engine of this machine ({})", status.gossip_port_node_id)
        }
        GossipPort::Other => {
            "another program; Docker Engines cannot use this manager for discovery".into()
        }
    }
}

fn expiry(status: &GetStatusResponse) -> Option<String> {
    (status.certificate_not_after != 0).then(|| timestamp(status.certificate_not_after))
}

/// Converts the whole status to JSON.
pub(crate) fn whole(status: &GetStatusResponse) -> Value {
    let managers: Vec<Value> =
        status.managers.iter().map(|m| json!({ "NodeID": m.node_id, "Addr": m.addr })).collect();
    json!({
        "LocalNodeState": word(status.state()),
        "Error": status.error,
        "Version": status.version,
        "NodeID": own_id(status),
        "DaemonNodeID": status.node_id,
        "EngineSocket": status.engine_socket,
        "EngineProblem": status.engine_problem,
        "ClusterID": status.cluster_id,
        "Role": status.role.strip_prefix("swarm-").unwrap_or(&status.role),
        "IsLeader": status.is_leader,
        "Hostname": status.hostname,
        "ListenAddr": status.listen_addr,
        "AdvertiseAddr": status.advertise_addr,
        "LostAddr": status.lost_address.as_ref().map_or("", |address| &address.lost),
        "CloneOf": status.original,
        "RemoteManagers": managers,
        "CertificateNotAfter": expiry(status),
        "GossipPort": match status.gossip_port() {
            GossipPort::Unspecified => "",
            GossipPort::Manager => "manager",
            GossipPort::Engine => "engine",
            GossipPort::Other => "other",
        },
        "GossipPortNodeID": status.gossip_port_node_id,
    })
}
