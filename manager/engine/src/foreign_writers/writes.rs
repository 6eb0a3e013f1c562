//! The writes that one container makes below a path. Each container has mounts of its own, so the
//! kernel's events for one of them leave out what the task writes to the same files.

use std::{
    fs,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
};

use nix::{
    fcntl::AT_FDCWD,
    sys::fanotify::{EventFFlags, Fanotify, InitFlags, MarkFlags, MaskFlags},
};

use crate::socket_mounts::Process;

/// The most reads in one look. Each has up to 170 events, and the kernel drops what does not fit
/// into its queue.
const READS_MAX: usize = 20;

pub struct Writes {
    events: Fanotify,
    process: Process,
    /// The watched path in the container, without links.
    path: PathBuf,
}

impl Writes {
    /// Begins to watch a path of the container that has this process. Blocks.
    pub fn watch(container_id: &str, pid: u32, path: &Path) -> anyhow::Result<Writes> {
        let process = Process::of(container_id, pid)?;
        let data = process.resolve(path)?;

        // Each event opens its file, which must not wait for a lease of the writer.
        let events = Fanotify::init(
            InitFlags::FAN_CLOEXEC | InitFlags::FAN_NONBLOCK,
            EventFFlags::O_RDONLY | EventFFlags::O_CLOEXEC | EventFFlags::O_NONBLOCK,
        )?;
        let (mount, link) = (MarkFlags::FAN_MARK_ADD | MarkFlags::FAN_MARK_MOUNT, link_to(&data));
        events.mark(mount, MaskFlags::FAN_MODIFY, AT_FDCWD, Some(&link))?;
        Ok(Writes { events, process, path: fs::read_link(link)? })
    }

    pub fn is_process_alive(&self) -> bool {
        self.process.open("stat").is_ok()
    }

    /// Whether the container has written there since the last call. Blocks.
    pub fn has_new(&self) -> bool {
        let events = (0..READS_MAX).map_while(|_| self.events.read_events().ok()).flatten();
        let paths = events.filter_map(|event| fs::read_link(link_to(&event.fd()?)).ok());
        // All events are read, because each keeps its file from being freed.
        paths.filter(|path| path.starts_with(&self.path)).count() > 0
    }
}

fn link_to(file: &impl AsRawFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}
