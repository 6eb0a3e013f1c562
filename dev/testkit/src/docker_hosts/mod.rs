//! Several Docker hosts on one machine: stock Docker Engines in separate network namespaces on one
//! bridge.
//!
//! Needs root, Docker's daemon, iproute2 and util-linux; [`missing`] reports what is missing, so
//! that a test can be skipped. All calls block: use a blocking thread, or a multi-threaded runtime.

mod containers;
mod disk;
mod engine;
mod image;
mod process;
mod stalled;
mod suspended;

use std::{
    io,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
    time::Duration,
};

use tempfile::TempDir;

pub use containers::Container;
pub use disk::Disk;
pub use engine::DockerHost;
pub use process::HostProcess;
pub use stalled::StalledApi;
pub use suspended::Suspended;

use crate::{
    command::{CommandError, run},
    network::{NetworkError, Subnet},
    requirements,
    wait::NotInTime,
};

/// The programs that must be installed to start Docker hosts.
const PROGRAMS: &[&str] =
    &["dockerd", "docker", "containerd", "iptables", "ip", "nsenter", "unshare", "busybox"];

/// Why hosts could not be started or used.
#[derive(Debug, thiserror::Error)]
pub enum HostsError {
    /// A command failed.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// The network could not be created.
    #[error(transparent)]
    Network(#[from] NetworkError),
    /// A folder or file could not be created.
    #[error("cannot prepare {}", path.display())]
    Prepare {
        /// The path.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A host was not ready in time.
    #[error("{host}: {source}\n--- end of its log\n{log}")]
    NotReady {
        /// The host.
        host: String,
        /// The condition that was not met.
        source: NotInTime,
        /// The end of the engine's log.
        log: String,
    },
}

/// The major and minor version of the `dockerd` in `PATH`.
static ENGINE_VERSION: LazyLock<Option<(u32, u32)>> = LazyLock::new(|| {
    let printed = run(Command::new("dockerd").arg("--version")).ok()?;
    let mut numbers = printed.strip_prefix("Docker version ")?.split('.').map(str::parse);
    numbers.next()?.ok().zip(numbers.next()?.ok())
});

/// Tests list their differences from Engine 20.10. A newer one lacks some, and has others.
pub static IS_NEWER_ENGINE: LazyLock<bool> = LazyLock::new(|| *ENGINE_VERSION > Some((20, 10)));

/// Returns why Docker hosts cannot run on this machine, or `None` if they can.
pub fn missing() -> Option<String> {
    requirements::missing("Docker hosts", PROGRAMS)
}

/// Whether to skip a test that needs Docker hosts; see [`requirements::skipped`].
pub fn skipped() -> bool {
    requirements::skipped(missing())
}

/// Like [`skipped`], for a test that needs at least this version of the engine.
pub fn skipped_before(major: u32, minor: u32) -> bool {
    let is_too_old = is_engine_before(major, minor);
    let too_old = || is_too_old.then(|| format!("skipped: needs Engine {major}.{minor} or later"));
    requirements::skipped(missing().or_else(too_old))
}

/// Returns whether the engine of the hosts is older than this version.
pub fn is_engine_before(major: u32, minor: u32) -> bool {
    *ENGINE_VERSION < Some((major, minor))
}

/// Hosts on one bridge. They are stopped when this is dropped, and when this process ends in any
/// way.
pub struct DockerHosts {
    hosts: Vec<DockerHost>,
    // Dropped after the hosts, because it removes their network.
    subnet: Subnet,
    dir: TempDir,
}

impl DockerHosts {
    /// Starts `count` engines, and waits until all of them answer.
    pub fn start(count: u8) -> Result<DockerHosts, HostsError> {
        DockerHosts::start_with(&vec![&[] as &[&str]; count.into()])
    }

    /// Like [`start`](Self::start), with additional arguments for each `dockerd`, such as
    /// `--label zone=a`.
    pub fn start_with(arguments: &[&[&str]]) -> Result<DockerHosts, HostsError> {
        DockerHosts::create(arguments, true)
    }

    /// Like [`start`](Self::start), without the debug log and the larger heap that tests use.
    pub fn start_untuned(count: u8) -> Result<DockerHosts, HostsError> {
        DockerHosts::create(&vec![&[] as &[&str]; count.into()], false)
    }

    fn create(arguments: &[&[&str]], is_tuned: bool) -> Result<DockerHosts, HostsError> {
        let path = std::env::temp_dir();
        let dir = tempfile::Builder::new().prefix("skep-hosts-").tempdir();
        let dir = dir.map_err(|source| HostsError::Prepare { path, source })?;
        let subnet = Subnet::claim_with(Some(dir.path()))?;
        let mut set = DockerHosts { hosts: Vec::new(), subnet, dir };
        for arguments in arguments {
            let host = set.subnet.add_host()?;
            let (dir, cgroup) = (set.dir.path(), set.subnet.name());
            set.hosts.push(DockerHost::create(host, dir, cgroup, arguments, is_tuned)?);
        }
        for host in &set.hosts {
            host.wait_until_up()?;
        }
        Ok(set)
    }

    /// The hosts, in the order of their addresses.
    pub fn hosts(&self) -> &[DockerHost] {
        &self.hosts
    }

    /// A folder that all hosts see under this path. It is deleted with them.
    pub fn shared_dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the hosts' subnet, which gives this process's address in it and can add hosts
    /// without an engine.
    pub fn subnet(&mut self) -> &mut Subnet {
        &mut self.subnet
    }

    /// Forms a stock swarm with all hosts as managers.
    pub fn form_swarm(&self) -> Result<(), HostsError> {
        let Some((first, others)) = self.hosts.split_first() else { return Ok(()) };
        first.docker(&["swarm", "init", "--advertise-addr", &first.addr().to_string()])?;
        let token = first.docker(&["swarm", "join-token", "--quiet", "manager"])?;
        let remote = format!("{}:2377", first.addr());
        for host in others {
            let own = host.addr().to_string();
            let join =
                ["swarm", "join", "--advertise-addr", &own, "--token", token.trim(), &remote];
            host.docker(&join)?;
        }
        let all = self.hosts.len();
        first.wait_for("all managers to be reachable", SWARM_LIMIT, || {
            let status = "{{.Status}} {{.ManagerStatus}}";
            let nodes = first.docker(&["node", "ls", "--format", status]);
            let nodes = nodes.map_err(|e| e.to_string())?;
            let good = nodes.lines().filter(|n| matches!(*n, "Ready Leader" | "Ready Reachable"));
            if good.count() == all { Ok(()) } else { Err(nodes) }
        })
    }

    /// Stops everything and returns errors, which dropping cannot do.
    pub fn stop(mut self) -> Result<(), HostsError> {
        // Drop the engines first: this waits for their processes.
        self.hosts.clear();
        Ok(self.subnet.remove()?)
    }
}

/// Timeout for the swarm to form. Members report each other within a few heartbeats of 5 s.
const SWARM_LIMIT: Duration = Duration::from_secs(60);
