//! The engine's systemd units.

use std::{path::Path, process::Command};

use tokio::task::spawn_blocking;

/// Whether the operator has stopped the engine while systemd still holds its socket. A connection
/// would start it again, so background work must not connect.
pub async fn is_stopped(socket: &Path) -> bool {
    let is_system_socket =
        ["/run", "/var/run"].iter().any(|run| socket.parent() == Some(run.as_ref()));
    if !is_system_socket || !Path::new("/run/systemd/system").exists() {
        return false;
    }
    let mut states = Command::new("systemctl");
    // With this variable, systemctl would report its exit status as that of the daemon.
    states.env_remove("NOTIFY_SOCKET").args(["is-active", "docker.socket", "docker.service"]);
    let Ok(Ok(output)) = spawn_blocking(move || states.output()).await else { return false };
    matches!(&output.stdout[..], b"active\ninactive\n" | b"active\ndeactivating\n")
}
