//! Sets the group and mode of the sockets of Docker's API.

use std::{
    fs, io,
    os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use tokio::{
    net::unix::pipe::Receiver,
    time::{sleep, timeout},
};
use tracing::warn;

/// How often the engine's socket is checked. An engine takes longer than this from creating its
/// socket to starting a container.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The interval of checks while inotify watches the socket's folder. They are still needed, because
/// a mount over the folder causes no event.
const WATCHED_INTERVAL: Duration = Duration::from_secs(30);

/// Who may open a socket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Access {
    group: Option<u32>,
    mode: u32,
}

impl Access {
    /// Returns access for the owner, and for the members of `group` if there is one.
    pub fn for_group(group: Option<u32>) -> Access {
        Access { group, mode: if group.is_some() { 0o660 } else { 0o600 } }
    }

    /// Reads the group and mode of a socket; `None` if there is no socket at `path`.
    pub fn of_socket(path: &Path) -> Option<Access> {
        let file = fs::metadata(path).ok().filter(|file| file.file_type().is_socket())?;
        Some(Access { group: Some(file.gid()), mode: file.mode() & 0o777 })
    }

    /// Sets this group and mode on a socket.
    pub fn apply(self, socket: &Path) -> io::Result<()> {
        let current = fs::metadata(socket)?.gid();
        if self.group.is_some_and(|group| group != current) {
            // The new group must not get the old mode.
            Access::for_group(None).apply(socket)?;
            chown(socket, None, self.group)?;
        }
        fs::set_permissions(socket, fs::Permissions::from_mode(self.mode))
    }
}

/// Copies the access of the engine's socket to ours, so that the same users and containers can open
/// both.
pub struct EngineAccess {
    engine: PathBuf,
    sockets: Vec<PathBuf>,
    copied: Option<Access>,
}

impl EngineAccess {
    /// Copies the access once, if the engine's socket exists already.
    pub fn new(engine: PathBuf, sockets: Vec<PathBuf>) -> EngineAccess {
        let mut access = EngineAccess { engine, sockets, copied: None };
        access.copy();
        access
    }

    /// Copies the access whenever that of the engine's socket changes. Never returns; safe to drop.
    pub async fn follow(mut self) {
        let events = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC);
        // tokio has no inotify type. Its pipe receiver can poll any non-blocking descriptor.
        let events = events.ok().and_then(|events| Receiver::from_owned_fd_unchecked(events).ok());
        loop {
            let watched = events.as_ref().filter(|events| self.watch_folder(events));
            self.copy();
            if let Some(events) = watched
                && let Ok(Ok(())) = timeout(WATCHED_INTERVAL, events.readable()).await
            {
                while events.try_read(&mut [0; 4096]).is_ok_and(|bytes| bytes > 0) {}
                self.copy();
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Watches the folder of the engine's socket. Returns whether each change of the socket causes
    /// an event from now on.
    fn watch_folder(&self, events: &Receiver) -> bool {
        let changes = WatchFlags::CREATE | WatchFlags::MOVED_TO | WatchFlags::ATTRIB;
        let Some(folder) = self.engine.parent().filter(|_| !self.engine.is_symlink()) else {
            return false;
        };
        inotify::add_watch(events, folder, changes).is_ok()
    }

    fn copy(&mut self) {
        let Some(access) = Access::of_socket(&self.engine) else { return };
        if self.copied.replace(access) == Some(access) {
            return;
        }
        for socket in &self.sockets {
            if let Err(error) = access.apply(socket) {
                warn!(socket = %socket.display(), %error,
                    "cannot copy the group of the engine's socket; run skepd as root, or set --docker-api-group");
            }
        }
    }
}
