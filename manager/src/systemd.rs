//! Socket activation and readiness notification. Without systemd, nothing here has an effect.

use std::{
    fs, io,
    os::unix::net::UnixListener,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use listenfd::ListenFd;
use sd_notify::NotifyState;
use tracing::{info, warn};

/// Delay after a failed `accept`, which usually means that no file descriptor is free.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The default length of a socket's queue on Linux.
const BACKLOG_MAX: usize = 4096;

/// The listening sockets that systemd passed to this process.
///
/// systemd keeps them open, so a client waits until some process accepts its connection.
#[derive(Default)]
pub struct ActivatedSockets(Vec<(UnixListener, PathBuf)>);

impl ActivatedSockets {
    /// Takes the sockets. Changes the environment, so call it before any thread starts.
    pub fn from_env() -> anyhow::Result<ActivatedSockets> {
        const ADVICE: &str =
            "the socket unit of skepd may only have ListenStream= lines with paths";
        let mut passed = ListenFd::from_env();
        let mut sockets = Vec::new();
        for index in 0..passed.len() {
            let Some(listener) = passed.take_unix_listener(index).context(ADVICE)? else {
                continue;
            };
            listener.set_nonblocking(true)?;
            let path = listener.local_addr()?.as_pathname().context(ADVICE)?.to_owned();
            sockets.push((listener, path));
        }
        Ok(ActivatedSockets(sockets))
    }

    /// Returns whether systemd passed no sockets.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns a listener for the socket at `path`, if systemd passed it.
    pub fn listener(&self, path: &Path) -> io::Result<Option<tokio::net::UnixListener>> {
        let found = self.0.iter().find(|(_, passed)| is_same_file(passed, path));
        found.map(|(listener, _)| duplicate(listener)).transpose()
    }

    /// The paths of all sockets.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        self.0.iter().map(|(_, path)| path.as_path())
    }

    /// From now on, closes each connection to a socket that is not one of `served`.
    pub fn reject_others(&self, served: &[PathBuf]) -> io::Result<()> {
        for (listener, path) in &self.0 {
            if served.iter().any(|served| is_same_file(served, path)) {
                continue;
            }
            info!(socket = %path.display(), "rejecting connections to a socket that --docker-api does not name");
            let listener = duplicate(listener)?;
            tokio::spawn(async move {
                loop {
                    if listener.accept().await.is_err() {
                        tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                    }
                }
            });
        }
        Ok(())
    }

    /// Closes the queued connections, which would otherwise wait for as long as the daemon fails to
    /// start.
    pub fn reject_waiting(&self) {
        for (listener, _) in &self.0 {
            listener.incoming().take(BACKLOG_MAX).map_while(Result::ok).for_each(drop);
        }
    }
}

fn duplicate(listener: &UnixListener) -> io::Result<tokio::net::UnixListener> {
    tokio::net::UnixListener::from_std(listener.try_clone()?)
}

/// Whether two paths lead to one existing file, as those below `/run` and `/var/run` do.
pub(crate) fn is_same_file(a: &Path, b: &Path) -> bool {
    matches!((fs::canonicalize(a), fs::canonicalize(b)), (Ok(a), Ok(b)) if a == b)
}

/// Tells systemd that the daemon answers requests.
pub fn notify_ready() {
    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        warn!(%error, "notifying systemd failed");
    }
}
