//! Replaces `systemd.rs` in tests, so that none can restart anything on this machine. Each thread
//! has its own machine, which has no systemd until a test installs one.

use std::{
    cell::RefCell,
    io,
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::{ExitStatus, Output},
};

#[derive(Clone, Default)]
pub struct Systemd {
    /// The path on which `docker.socket` listens.
    pub engine_socket: PathBuf,
    pub is_engine_stopped: bool,
    pub is_shutting_down: bool,
    /// The main process of `skepd.service`.
    pub daemon_pid: u32,
    /// The output of `systemctl list-jobs`.
    pub jobs: &'static str,
}

thread_local! {
    static SYSTEMD: RefCell<Option<Systemd>> = const { RefCell::new(None) };
    static CALLS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

impl Systemd {
    /// Installs this fake for the current thread, and clears the recorded calls.
    pub fn install(self) {
        SYSTEMD.set(Some(self));
        CALLS.take();
    }
}

/// Counts the `systemctl` calls whose arguments begin with `start`.
pub fn count_calls(start: &str) -> usize {
    CALLS.with_borrow(|calls| calls.iter().filter(|call| call.starts_with(start)).count())
}

pub fn has_systemd() -> bool {
    SYSTEMD.with_borrow(Option::is_some)
}

pub fn is_system_socket(socket: &Path) -> bool {
    SYSTEMD.with_borrow(|systemd| systemd.as_ref().is_some_and(|it| it.engine_socket == socket))
}

pub async fn systemctl(arguments: &[&str]) -> io::Result<Output> {
    CALLS.with_borrow_mut(|calls| calls.push(arguments.join(" ")));
    let systemd = SYSTEMD.with_borrow(Clone::clone).ok_or(io::ErrorKind::NotFound)?;
    let (code, stdout) = match arguments {
        ["is-active", "docker.service"] if systemd.is_engine_stopped => (3, "inactive\n".into()),
        ["is-active", _, _] if systemd.is_engine_stopped => (0, "active\ninactive\n".into()),
        ["is-active", units @ ..] => (0, "active\n".repeat(units.len())),
        ["is-system-running"] if systemd.is_shutting_down => (1, "stopping\n".into()),
        ["is-system-running"] => (0, "running\n".into()),
        ["list-jobs", ..] => (0, systemd.jobs.into()),
        ["show", ..] => (0, format!("{}\n", systemd.daemon_pid)),
        _ => (0, String::new()),
    };
    let status = ExitStatus::from_raw(code << 8);
    Ok(Output { status, stdout: stdout.into(), stderr: Vec::new() })
}
