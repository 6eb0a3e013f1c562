//! The folders in which the engine keeps its data, and their free space.

use std::{
    fs,
    path::{Path, PathBuf},
};

use skep_docker_client::{Engine, EngineError, Info};
use skep_host::spawn_blocking;
use skep_proto::skep::DiskSpace;
use tokio::net::UnixStream;

/// The default socket of containerd. Engines before version 27 do not report which one they use.
const CONTAINERD_SOCKET: &str = "/run/containerd/containerd.sock";
/// The path of containerd's database, relative to its root folder. containerd keeps this file open.
const CONTAINERD_DATABASE: &str = "io.containerd.metadata.v1.bolt/meta.db";

#[derive(Clone)]
pub struct Folders {
    /// Has the volumes and the logs.
    pub data: PathBuf,
    /// Has the images, and the files that containers write.
    pub images: PathBuf,
    /// Whether the engine uses the containerd image store.
    pub is_containerd: bool,
}

impl Folders {
    pub async fn of(engine: &Engine) -> Result<Folders, EngineError> {
        let info = engine.info().await?;
        let is_containerd =
            info.driver_status.iter().flatten().any(|it| it == "io.containerd.snapshotter.v1");
        let images = if is_containerd { containerd_root(&info).await } else { None };
        let data = info.docker_root_dir;
        Ok(Folders { images: images.unwrap_or_else(|| data.clone()), data, is_containerd })
    }
}

/// Finds the root folder of the engine's containerd from that process's open files, because the
/// engine reports only its socket.
async fn containerd_root(info: &Info) -> Option<PathBuf> {
    let socket = info.containerd.as_ref().map_or(CONTAINERD_SOCKET, |it| &it.address);
    let pid = UnixStream::connect(socket).await.ok()?.peer_cred().ok()?.pid()?;
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
    let mut files = descriptors.filter_map(|descriptor| descriptor.path().read_link().ok());
    let database = files.find(|file| file.ends_with(CONTAINERD_DATABASE))?;
    database.ancestors().nth(2).map(Path::to_owned)
}

/// Returns the size and free space of a folder's disk. Returns `None` if the daemon cannot see the
/// folder, as in a container.
pub async fn space(folder: &Path) -> Option<DiskSpace> {
    let path = folder.to_owned();
    let stat = spawn_blocking(move || rustix::fs::statvfs(path)).await.ok()?.ok()?;
    Some(DiskSpace {
        path: folder.display().to_string(),
        total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
        free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
        total_inodes: stat.f_files,
        free_inodes: stat.f_favail,
    })
}
