//! One manager of the swarm: a `skepd` process, and the calls to it.

use std::{
    env, io,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use clap::ValueEnum as _;
use rustix::process::{Pid, Signal, kill_process};
use skep_ca::{
    Clock, KeyFile, PeerName, SecurityConfig,
    connect::{self, Dial},
    key_file::KeyFileState,
};
use skep_client::backend::Backend;
use skep_logging::LogFormat;
use skep_node::node::NodeFiles;
use skep_proto::{
    skep::{
        DaemonState, GetRaftStatusRequest, GetRaftStatusResponse, GetStatusRequest,
        GetStatusResponse, raft_admin_client::RaftAdminClient,
    },
    swarmkit::{JoinTokens, ListClustersRequest},
};
use tokio::{
    process::{Child, Command},
    time::timeout,
};
use tonic::transport::Channel;

use super::wait::until;
use crate::config::{CONTROL_SOCKET_NAME, STATE_FOLDER_NAME};

/// Timeout for one read. A manager that was stopped with a signal never answers.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// How the processes are started.
pub struct Launcher {
    pub program: PathBuf,
    pub log_format: LogFormat,
    pub log_level: String,
}

/// A manager's `skepd` process and folder. Dropping it kills the process.
pub struct Manager {
    pub name: String,
    pub folder: PathBuf,
    process: Option<Child>,
}

impl Manager {
    /// Starts a daemon that is in no swarm yet, in a new folder below `parent`.
    pub async fn create(launcher: &Launcher, parent: &Path, name: String) -> anyhow::Result<Self> {
        let mut manager = Manager { folder: parent.join(&name), name, process: None };
        manager.spawn(launcher).context("cannot start skepd")?;
        let is_up = async || {
            ensure!(manager.status().await?.state() == DaemonState::Inactive, "it is starting");
            Ok(())
        };
        until(&format!("the start of {}", manager.name), is_up).await?;
        Ok(manager)
    }

    /// Starts the process, which resumes the node in its folder.
    pub fn spawn(&mut self, launcher: &Launcher) -> io::Result<()> {
        let mut command = Command::new(&launcher.program);
        command.arg("--dev-manager").arg("--dir").arg(&self.folder);
        command.arg(format!("--log-level={}", launcher.log_level));
        if let Some(format) = launcher.log_format.to_possible_value() {
            command.args(["--log-format", format.get_name()]);
        }
        // These variables are the options of a real daemon, such as its engine.
        for (name, _) in env::vars_os() {
            let text = name.to_string_lossy();
            if text.starts_with("SKEP_") && !text.starts_with("SKEP_TEST_") {
                command.env_remove(&name);
            }
        }
        // The child exits when its stdin closes. Its own process group keeps Ctrl-C from reaching
        // it.
        command.stdin(Stdio::piped()).stdout(Stdio::null()).process_group(0).kill_on_drop(true);
        self.process = Some(command.spawn()?);
        Ok(())
    }

    /// Returns the process ID, or `None` if the process had ended by the last call of
    /// [`reap`](Self::reap).
    pub fn process_id(&self) -> Option<u32> {
        self.process.as_ref()?.id()
    }

    pub fn is_running(&self) -> bool {
        self.process_id().is_some()
    }

    /// Notices that the process has ended, for example by the user's own `kill`.
    pub fn reap(&mut self) {
        self.process.take_if(|process| !matches!(process.try_wait(), Ok(None)));
    }

    /// Sends SIGSTOP.
    pub fn freeze(&self) {
        if let Some(pid) = self.process_id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            // An error means that the process has already ended.
            let _ = kill_process(pid, Signal::STOP);
        }
    }

    /// Sends SIGKILL, and waits until the process has ended.
    pub async fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // An error means that the process has already ended.
            let _ = process.kill().await;
        }
    }

    pub fn control_socket(&self) -> PathBuf {
        self.folder.join(CONTROL_SOCKET_NAME)
    }

    /// Returns a client for the services of the manager's control socket.
    pub fn backend(&self) -> Backend {
        Backend::new(connect::unix(&self.control_socket()))
    }

    pub async fn status(&self) -> anyhow::Result<GetStatusResponse> {
        let mut daemon = self.backend().daemon();
        Ok(timeout(READ_TIMEOUT, daemon.get_status(GetStatusRequest {})).await??.into_inner())
    }

    pub async fn raft_status(&self) -> anyhow::Result<GetRaftStatusResponse> {
        let mut raft = RaftAdminClient::new(connect::unix(&self.control_socket()));
        let reply = timeout(READ_TIMEOUT, raft.get_raft_status(GetRaftStatusRequest {})).await;
        Ok(reply??.into_inner())
    }

    /// Reads the join tokens. Like each read of the cluster, this succeeds only when a quorum
    /// confirms the leader.
    pub async fn join_tokens(&self) -> anyhow::Result<JoinTokens> {
        let mut control = self.backend().control();
        let reply = timeout(READ_TIMEOUT, control.list_clusters(ListClustersRequest::default()));
        let cluster = reply.await??.into_inner().clusters.pop();
        let tokens = cluster.and_then(|cluster| cluster.root_ca?.join_tokens);
        tokens.context("the cluster has no join tokens")
    }

    /// Reads its certificate and key from its folder.
    pub fn security(&self) -> anyhow::Result<SecurityConfig> {
        let files = NodeFiles::new(&self.folder.join(STATE_FOLDER_NAME)).certificates();
        let clock = Clock::system();
        let (Some(root), KeyFileState::Open(key)) =
            (files.read_root(clock.now())?, KeyFile::open(&files)?)
        else {
            bail!("the key of {} is missing, or locked by --autolock", self.name);
        };
        Ok(SecurityConfig::new(root, key.credentials(), clock)?)
    }

    /// Connects to its port for nodes, with the certificate of `caller`.
    pub async fn connect_as(&self, caller: &SecurityConfig) -> anyhow::Result<Channel> {
        let addr = self.status().await?.advertise_addr;
        Ok(Dial::new(caller.client_config(), PeerName::Manager).connect(&addr).await?)
    }
}

/// Ends this process when `skepd dev`, which has started it, has ended in any way.
pub fn exit_with_parent() {
    std::thread::spawn(|| {
        // Only the end of the input matters.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(0);
    });
}
