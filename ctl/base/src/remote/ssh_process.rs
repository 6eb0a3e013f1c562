//! Starts `ssh` so that it lives exactly as long as this process needs it.
//!
//! `ssh` must be in the terminal's foreground process group, to ask for a password. There it gets
//! each Ctrl-C too, and would end before a command has cleaned up through it. So it runs with the
//! terminal's signals blocked. Ignoring them is not enough, because `ssh` installs handlers for a
//! prompt and for a shared connection.

use std::{io, os::fd::OwnedFd, process::Stdio};

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use tokio::{
    io::AsyncWriteExt as _,
    process::{Child, Command},
};

/// Ends the process `$1` when standard input closes without a line, which happens however this
/// process ends. `ssh` itself would stay at a prompt, or wait for a network that is down.
const WATCHDOG_SCRIPT: &str = r#"read -r line || kill "$1""#;

/// Starts `ssh` with the socket as its standard input and output.
pub(super) fn start(arguments: &[String], socket: OwnedFd) -> io::Result<()> {
    let mut command = Command::new("ssh");
    command.args(arguments).stdin(socket.try_clone()?).stdout(socket);
    let mut ssh = spawn_with_blocked_signals(command)?;

    let mut watchdog = Command::new("/bin/sh")
        .args(["-c", WATCHDOG_SCRIPT, "skep-ssh-watchdog"])
        .args(ssh.id().map(|id| id.to_string()))
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()?;
    tokio::spawn(async move {
        let _ = ssh.wait().await;
        // The ID may now be given to another process, so the watchdog must not use it.
        if let Some(input) = &mut watchdog.stdin {
            let _ = input.write_all(b"\n").await;
        }
        let _ = watchdog.wait().await;
    });
    Ok(())
}

/// A child inherits the signal mask of the thread that starts it.
fn spawn_with_blocked_signals(mut command: Command) -> io::Result<Child> {
    let of_terminal: SigSet = [Signal::SIGINT, Signal::SIGHUP].into_iter().collect();
    let before = of_terminal.thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let child = command.spawn();
    before.thread_set_mask()?;
    child
}
