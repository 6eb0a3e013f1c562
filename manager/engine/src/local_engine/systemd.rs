//! The access to systemd. The tests of this crate get `fake_systemd.rs` in place of this file.

use std::{
    io,
    path::Path,
    process::{Command, Output},
};

use skep_host::spawn_blocking;

/// Whether systemd runs this machine.
pub fn has_systemd() -> bool {
    Path::new("/run/systemd/system").exists()
}

/// Returns whether the socket is directly in `/run` or `/var/run`, like those of system services.
pub fn is_system_socket(socket: &Path) -> bool {
    ["/run", "/var/run"].iter().any(|run| socket.parent() == Some(run.as_ref()))
}

pub async fn systemctl(arguments: &[&str]) -> io::Result<Output> {
    let mut command = Command::new("systemctl");
    // With this variable, systemctl would report its exit status as that of the daemon.
    command.env_remove("NOTIFY_SOCKET").args(arguments);
    spawn_blocking(move || command.output()).await?
}
