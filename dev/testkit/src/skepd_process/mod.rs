//! `skepd` processes for tests: start, status, stop and kill.
//!
//! Each daemon has its own folder and loopback address, so that parallel tests do not interfere. It
//! is killed when it is dropped; during a panic, the end of its log is printed.

mod address;
mod calls;
mod cluster;
mod options;
mod resources;

use std::{
    fs::File,
    io,
    net::SocketAddr,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    process::{Child, ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tonic::{Status, transport::Channel};

pub use address::free_loopback;
pub use cluster::SkepdCluster;
pub use options::SkepdOptions;
pub use resources::Limited;

use crate::{
    log_tail::log_tail,
    slow_line::SlowLine,
    wait::{self, NotInTime},
};

/// Timeout for a daemon to answer on its control socket, or to exit, on a busy machine.
pub const PROCESS_LIMIT: Duration = Duration::from_secs(30);
/// Timeout for changes in a cluster: elections and repeated joins take seconds.
pub const SETTLE_LIMIT: Duration = Duration::from_secs(60);

/// Why a daemon failed.
#[derive(Debug, thiserror::Error)]
pub enum SkepdError {
    /// The daemon's folder, log or address could not be created.
    #[error("cannot prepare skepd {name}")]
    Prepare {
        /// The daemon's name.
        name: String,
        /// The cause.
        source: io::Error,
    },
    /// The program could not be started.
    #[error("cannot start {}", program.display())]
    Start {
        /// The program.
        program: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The daemon was not ready in time.
    #[error("skepd {name}: {source}\n--- end of its log\n{log}")]
    NotInTime {
        /// The daemon's name.
        name: String,
        /// The condition that was not met.
        source: NotInTime,
        /// The end of its log.
        log: String,
    },
    /// The daemon refused a call.
    #[error("skepd {name} refused to {doing}: {source}")]
    Refused {
        /// The daemon's name.
        name: String,
        /// The operation that was refused, such as "join a cluster".
        doing: &'static str,
        /// The status that the daemon answered with.
        source: Box<Status>,
    },
}

/// A daemon, running or stopped. Stopping keeps its state.
pub struct Skepd {
    options: SkepdOptions,
    /// The listen address.
    listen: SocketAddr,
    /// The address for others: the same, or that of a delayed connection to it.
    addr: SocketAddr,
    line: Option<SlowLine>,
    child: Option<Child>,
    channel: Channel,
    dir: TempDir,
}

impl Skepd {
    /// Starts a daemon with empty state, and waits until it answers on its control socket.
    pub async fn start(options: SkepdOptions) -> Result<Skepd, SkepdError> {
        let name = options.hostname.clone();
        let prepare = |source| SkepdError::Prepare { name: name.clone(), source };
        let dir = tempfile::Builder::new().prefix("skepd-").tempdir().map_err(prepare)?;
        let listen = match &options.host {
            Some(host) => SocketAddr::from((host.addr, SWARM_PORT)),
            None => address::free_loopback().map_err(prepare)?,
        };
        let (addr, line) = match &options.delay {
            Some(delay) => {
                let addr = address::free_loopback().map_err(prepare)?;
                let line = SlowLine::start(addr, listen, delay.clone()).await;
                (addr, Some(line.map_err(prepare)?))
            }
            None => (listen, None),
        };
        let channel = skep_ca::connect::unix(&control_socket(dir.path()));
        let mut skepd = Skepd { options, listen, addr, line, child: None, channel, dir };
        skepd.restart().await?;
        Ok(skepd)
    }

    /// Restarts a stopped daemon with its state, and waits until it answers.
    pub async fn restart(&mut self) -> Result<(), SkepdError> {
        self.spawn()?;
        self.wait_for("to answer at its control socket", PROCESS_LIMIT, async |skepd| {
            skepd.status().await.map_err(|s| s.to_string())
        })
        .await
        .map(drop)
    }

    /// Starts the process without waiting for it.
    pub fn spawn(&mut self) -> Result<(), SkepdError> {
        if self.child.is_some() {
            return Ok(());
        }
        let log = File::options().create(true).append(true).open(self.log_path());
        let log = log.and_then(|log| Ok((log.try_clone()?, log)));
        let (out, err) =
            log.map_err(|source| SkepdError::Prepare { name: self.name().to_owned(), source })?;
        let mut command = self.options.command(self.dir.path(), self.listen, self.addr);
        command.stdin(Stdio::null()).stdout(out).stderr(err);
        let child = command.spawn();
        let program = self.options.program.clone();
        self.child = Some(child.map_err(|source| SkepdError::Start { program, source })?);
        Ok(())
    }

    /// Changes how long what is sent between it and others who call it takes, if it was started
    /// with a delay.
    pub fn set_delay(&self, delay: RangeInclusive<Duration>) {
        if let Some(line) = &self.line {
            line.set_delay(delay);
        }
    }

    /// The host name.
    pub fn name(&self) -> &str {
        &self.options.hostname
    }

    /// The address for other nodes.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// The control socket.
    pub fn control(&self) -> PathBuf {
        control_socket(self.dir.path())
    }

    /// The socket of Docker's API.
    pub fn docker_socket(&self) -> PathBuf {
        self.control().with_file_name("docker.sock")
    }

    /// The state folder, to read it, or to damage it while the daemon is stopped.
    pub fn state_dir(&self) -> PathBuf {
        self.dir.path().join(options::STATE)
    }

    /// The process ID while it runs.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// The options for the next start.
    pub fn options(&mut self) -> &mut SkepdOptions {
        &mut self.options
    }

    /// Repeats `probe` until it succeeds. Its error describes the current state. Fails if the
    /// process exits.
    pub async fn wait_for<T, E: std::fmt::Display>(
        &self,
        what: &str,
        limit: Duration,
        probe: impl AsyncFn(&Skepd) -> Result<T, E>,
    ) -> Result<T, SkepdError> {
        let found = wait::until(what, limit, async || {
            if self.has_ended() {
                Ok(None)
            } else {
                probe(self).await.map(Some).map_err(|e| e.to_string())
            }
        });
        match found.await {
            Ok(Some(value)) => Ok(value),
            Ok(None) => Err(self.not_in_time(NotInTime {
                what: what.to_owned(),
                limit,
                last: "its process has ended".into(),
            })),
            Err(source) => Err(self.not_in_time(source)),
        }
    }

    /// Kills the process with SIGKILL. Unsynced data may be lost.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // An error means that it has exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Sends SIGTERM without waiting.
    pub fn terminate(&self) {
        if let Some(child) = &self.child {
            signal(child.id(), Signal::TERM);
        }
    }

    /// Sends SIGTERM, and waits until the process has exited.
    pub async fn stop(&mut self) -> Result<ExitStatus, SkepdError> {
        self.terminate();
        self.wait_for_end().await
    }

    /// Freezes the process with SIGSTOP.
    pub fn freeze(&self) {
        if let Some(child) = &self.child {
            signal(child.id(), Signal::STOP);
        }
    }

    /// Resumes a frozen process.
    pub fn thaw(&self) {
        if let Some(child) = &self.child {
            signal(child.id(), Signal::CONT);
        }
    }

    /// Waits until the process exits by itself.
    pub async fn wait_for_end(&mut self) -> Result<ExitStatus, SkepdError> {
        let Some(child) = self.child.as_mut() else { return Ok(ExitStatus::default()) };
        let ended = wait::until("to end", PROCESS_LIMIT, async || match child.try_wait() {
            Ok(Some(status)) => Ok(status),
            Ok(None) => Err("it runs".to_owned()),
            Err(error) => Err(error.to_string()),
        })
        .await;
        let status = ended.map_err(|source| self.not_in_time(source))?;
        self.child = None;
        Ok(status)
    }

    /// The end of its log.
    pub fn log(&self) -> String {
        log_tail(&self.log_path())
    }

    /// The log file; it is never truncated.
    pub fn log_path(&self) -> PathBuf {
        self.dir.path().join("log")
    }

    fn has_ended(&self) -> bool {
        let Some(child) = &self.child else { return true };
        // A process that has exited and was not waited for is a zombie; otherwise it has no file.
        let stat =
            std::fs::read_to_string(format!("/proc/{}/stat", child.id())).unwrap_or_default();
        let state = stat.rsplit(')').next().and_then(|rest| rest.split_whitespace().next());
        !matches!(state, Some(state) if state != "Z" && state != "X")
    }

    fn not_in_time(&self, source: NotInTime) -> SkepdError {
        SkepdError::NotInTime { name: self.name().to_owned(), source, log: self.log() }
    }
}

impl Drop for Skepd {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("--- end of the log of skepd {}\n{}", self.name(), self.log());
        }
    }
}

/// The port of managers in their own namespace.
const SWARM_PORT: u16 = 2377;

fn control_socket(dir: &Path) -> PathBuf {
    dir.join("control.sock")
}

pub(crate) fn signal(pid: u32, signal: Signal) {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    if let Some(pid) = pid {
        // The process may have exited already. Its ID cannot be reused before it is waited for.
        let _ = kill_process(pid, signal);
    }
}
