//! The engine's systemd units.

use std::path::Path;

use anyhow::{Context as _, ensure};

use super::systemd::is_system_socket;
pub use super::systemd::{has_systemd, systemctl};

/// Whether the operator has stopped the engine while systemd still holds its socket. A connection
/// would start it again, so background work must not connect.
pub async fn is_stopped(socket: &Path) -> bool {
    if !has_unit(socket) {
        return false;
    }
    let states = systemctl(&["is-active", "docker.socket", "docker.service"]).await;
    let Ok(output) = states else { return false };
    matches!(&output.stdout[..], b"active\ninactive\n" | b"active\ndeactivating\n")
}

/// Whether this is the socket of the engine that systemd runs.
pub fn has_unit(socket: &Path) -> bool {
    is_system_socket(socket) && has_systemd()
}

/// Whether the engine that systemd runs has started, and is not stopping yet.
pub async fn is_running() -> bool {
    systemctl(&["is-active", "docker.service"]).await.is_ok_and(|output| output.status.success())
}

/// Whether systemd is taking the machine down.
pub async fn is_shutting_down() -> bool {
    systemctl(&["is-system-running"]).await.is_ok_and(|output| output.stdout == b"stopping\n")
}

/// Restarts that engine, unless the operator has stopped it. Returns when it has started.
pub async fn restart() -> anyhow::Result<()> {
    let output = systemctl(&["try-restart", "docker.service"]).await;
    let output = output.context("cannot run systemctl")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "restarting Docker failed: {}", error.trim());
    Ok(())
}
