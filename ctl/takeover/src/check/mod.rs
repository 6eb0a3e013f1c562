//! `skep takeover check`: what would stop or break when Skep takes a swarm over.
//!
//! [`Inventory`] and [`Machine`] are read first. Each check is then a pure function of one of them,
//! and visits each object once.

mod certificates;
mod clocks;
pub mod constraints;
mod managers;
mod nodes;
mod objects;
pub mod plugins;
#[cfg(test)]
pub(super) mod samples;
mod services;
mod settings;
pub mod socket_mounts;
mod unsupported;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    findings::print,
    output::{Format, Output},
};
use skep_ctl_operations::machine::Machine;
use skep_diagnosis::{Finding, Severity};
use skep_proto::skep::{DaemonState, GetStatusRequest};

use crate::inventory::Inventory;

/// The checks of the swarm.
const SWARM_CHECKS: &[fn(&Inventory) -> Vec<Finding>] = &[
    constraints::managers_only,
    constraints::workers_only,
    unsupported::fips,
    unsupported::network_drivers,
    unsupported::ipam_drivers,
    plugins::missing,
    managers::unreachable,
    managers::without_margin,
    managers::even,
    certificates::root_rotation,
    certificates::root,
    certificates::nodes,
    settings::external_cas,
    settings::autolock,
    nodes::down,
    nodes::engine_versions,
    nodes::snapshot_crash,
    clocks::managers,
    clocks::this_machine,
    services::updates,
];

/// The control socket of a stock manager.
pub const SWARM_SOCKET: &str = "/var/run/docker/swarm/control.sock";

/// Check a swarm for problems before a takeover
///
/// Changes nothing. Run it as root on a stock manager, or on a Skep manager after skepd has joined.
/// Exit code 1 if a finding blocks the takeover.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep takeover check --listen 0.0.0.0:2378 --format json")]
pub struct Check {
    /// SwarmKit control socket of a stock manager [default: that of skepd if it is a manager, else
    /// /var/run/docker/swarm/control.sock]
    #[arg(long, value_name = "PATH")]
    swarm_socket: Option<PathBuf>,
    #[command(flatten)]
    machine: Machine,
    /// Output format: table (text), json, a template such as '{{.ID}}', or fields such as
    /// id,objectids
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
}

impl Check {
    /// Prints the findings. `socket` is that of skepd, which need not run.
    pub(crate) async fn run(self, socket: &Path, timeout: Duration) -> Result<(), Failure> {
        let connection = match self.swarm_socket {
            Some(path) => Connection::open_stock(&path, timeout).await?,
            None => match skep_manager(socket, timeout).await {
                Some(connection) => connection,
                None => Connection::open_stock(Path::new(SWARM_SOCKET), timeout).await?,
            },
        };
        let mut found = findings(&connection).await?;
        found.extend(self.machine.findings(Some(&connection)).await);
        found.extend(plugins::with_docker_socket(self.machine.docker_socket()).await);
        if let Ok(skepd) = Connection::open(socket, timeout).await {
            found.extend(socket_mounts::obstacles(&skepd).await);
        }
        found.sort_by_key(|finding| finding.severity);
        match (found.is_empty(), &self.format) {
            (true, Format::Table) => Output::stdout().line("No problems found.")?,
            _ => print(&found, severity_word, self.format)?,
        }
        match found.iter().filter(|finding| finding.is_problem()).count() {
            0 => Ok(()),
            count => Err(Failure::Blocked { count }),
        }
    }
}

/// Checks whether this manager's swarm can be taken over. [`Machine::findings`] checks the machine.
pub async fn findings(connection: &Connection) -> Result<Vec<Finding>, Failure> {
    let inventory = Inventory::gather(connection).await?;
    Ok(SWARM_CHECKS.iter().flat_map(|check| check(&inventory)).collect())
}

/// Connects to the skepd at `socket`, if one runs there and is a manager.
async fn skep_manager(socket: &Path, timeout: Duration) -> Option<Connection> {
    let connection = Connection::open(socket, timeout).await.ok()?;
    let status = connection.daemon().get_status(connection.request(GetStatusRequest {})).await;
    let status = status.ok()?.into_inner();
    let is_manager = status.state() == DaemonState::Active && status.role != "swarm-worker";
    is_manager.then_some(connection)
}

/// Returns the name of a severity in the output of a takeover.
pub fn severity_word(severity: Severity) -> &'static str {
    match severity {
        Severity::Problem => "blocks",
        Severity::Warning => "warns",
        Severity::Unchecked => "unchecked",
        Severity::Note | Severity::Fine => "note",
    }
}
