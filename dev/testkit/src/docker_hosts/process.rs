//! A process in another PID namespace. `unshare` and `nsenter` fork to get there, so signals must
//! go to their child.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

use super::HostsError;
use crate::{
    command::CommandError,
    log_tail::log_tail,
    wait::{NotInTime, until_blocking},
};

/// Timeout for a process to start or exit. An engine first stops its containers, with 10 s for
/// each.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A process on a host. Dropping it kills the process.
pub struct HostProcess {
    parent: Child,
    pid: Pid,
    log: PathBuf,
}

impl HostProcess {
    /// Starts a command that forks once, and appends its output to `log`.
    pub fn spawn(command: &mut Command, log: &Path) -> Result<HostProcess, HostsError> {
        let file = File::options().create(true).append(true).open(log);
        let files = file.and_then(|file| Ok((file.try_clone()?, file)));
        let (out, err) =
            files.map_err(|source| HostsError::Prepare { path: log.into(), source })?;
        let program = command.get_program().to_string_lossy().into_owned();
        let parent = command.stdin(Stdio::null()).stdout(out).stderr(err).spawn();
        let parent = parent.map_err(|source| CommandError::Run { program, source })?;
        let pid = only_child(parent.id()).map_err(|source| not_ready(log, source))?;
        Ok(HostProcess { parent, pid, log: log.into() })
    }

    /// Returns the process's ID, as seen from the PID namespace of the test.
    pub fn pid(&self) -> u32 {
        self.pid.as_raw_nonzero().get().unsigned_abs()
    }

    /// Sends SIGTERM, and waits until it has exited.
    pub fn stop(mut self) -> Result<(), HostsError> {
        self.signal(Signal::TERM);
        let ended = until_blocking("the process to exit", TIMEOUT, || {
            if self.is_running() { Err("it is running") } else { Ok(()) }
        });
        ended.map_err(|source| not_ready(&self.log, source))
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        if self.is_running() {
            let _ = kill_process(self.pid, signal);
            if signal != Signal::STOP {
                // `nsenter` stops when its child does.
                let _ = kill_process(Pid::from_child(&self.parent), Signal::CONT);
            }
        }
    }

    fn is_running(&mut self) -> bool {
        matches!(self.parent.try_wait(), Ok(None))
    }
}

impl Drop for HostProcess {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.parent.wait();
    }
}

fn not_ready(log: &Path, source: NotInTime) -> HostsError {
    HostsError::NotReady { host: log.display().to_string(), source, log: log_tail(log) }
}

fn only_child(parent: u32) -> Result<Pid, NotInTime> {
    let path = format!("/proc/{parent}/task/{parent}/children");
    until_blocking("the process to start", TIMEOUT, || {
        let children = fs::read_to_string(&path).map_err(|e| e.to_string())?;
        let first = children.split_whitespace().next().and_then(|pid| pid.parse().ok());
        first.and_then(Pid::from_raw).ok_or_else(|| "no child yet".to_owned())
    })
}
