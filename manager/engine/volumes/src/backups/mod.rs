//! The commands for backups. restic runs on this machine, and gets its access with each command.

mod dump;
pub(crate) mod exec;
mod fetch;
mod pause;
mod save;
#[cfg(test)]
mod tests;

use std::{
    fs::File,
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use prost::Message as _;
use skep_client::containers::FrameSender;
use skep_folder_copy::is_full;
use skep_node::node::NodeFiles;
use skep_objects::backups::data_names;
use skep_proto::skep::{ResticCommand, ResticProgress, VolumeCommand};
use skep_restic::{Progress, Restic, ResticError};
use tokio::time::sleep;
use tonic::{Code, Status};

use super::{Volumes, streams::blocking};

/// The reports also tell the manager that the node is alive.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between checks of the free space. Even a fast disk does not fill its reserve in
/// this time.
pub(crate) const ROOM_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) type Done<T = ()> = Result<T, Status>;

impl Volumes {
    pub(super) async fn probe(&self, command: &VolumeCommand) -> Done<ResticProgress> {
        let details = details(command)?;
        self.restic(details).probe().await.map_err(refused)?;
        let url = details.access.as_ref().map_or("", |access| &access.url);
        let Some(repository) = local_folder(url) else { return Ok(ResticProgress::default()) };
        let mut folders = Vec::new();
        for name in command.volume_names.iter().filter(|name| data_names::is_valid(name)) {
            folders.extend(self.folder(name).await.ok());
        }
        if folders.is_empty() {
            folders.push(self.docker.info().await?.docker_root_dir);
        }
        let compare = move || {
            let device = repository.metadata()?.dev();
            Ok(folders
                .iter()
                .any(|folder| folder.metadata().is_ok_and(|data| data.dev() == device)))
        };
        Ok(ResticProgress { is_on_same_disk: blocking(compare).await?, ..Default::default() })
    }

    pub(crate) fn restic(&self, details: &ResticCommand) -> Restic {
        let cache = NodeFiles::new(&self.temporary_folder).restic_cache();
        Restic::new(details.access.clone().unwrap_or_default()).with_cache(cache)
    }

    /// Returns when the disk has reached its reserve, and has no kept data left to delete.
    async fn until_disk_is_full(&self, folder: &Path) -> Status {
        loop {
            until_reserve_is_reached(folder).await;
            self.kept.make_room().await;
            if let Err(status) = check_room(folder).await {
                return status;
            }
        }
    }

    /// Whether the volume still has this folder. The engine answers only after a removal that is
    /// in progress.
    async fn still_has(&self, name: &str, folder: &OpenFolder) -> Done<bool> {
        match self.folder(name).await {
            Err(status) if status.code() == Code::NotFound => Ok(false),
            found => Ok(found?.metadata().is_ok_and(|found| found.ino() == folder.inode)),
        }
    }
}

/// While it is open, no other folder can get its inode.
struct OpenFolder {
    file: File,
    inode: u64,
}

impl OpenFolder {
    async fn open(path: PathBuf) -> Done<OpenFolder> {
        blocking(move || {
            let file = File::open(path)?;
            Ok(OpenFolder { inode: file.metadata()?.ino(), file })
        })
        .await
    }
}

/// Sends the progress while `work` runs, and then its result. An error follows the last progress.
pub async fn reporting(
    output: &FrameSender,
    progress: &Progress,
    work: impl Future<Output = Done<ResticProgress>>,
) -> Done {
    let result = tokio::select! {
        result = work => result,
        never = keep_reporting(output, progress) => never,
    };
    let last = result.as_ref().map_or_else(|_| progress.borrow().clone(), Clone::clone);
    output.send_data(last.encode_length_delimited_to_vec().into()).await;
    result.map(drop)
}

async fn keep_reporting<T>(output: &FrameSender, progress: &Progress) -> T {
    loop {
        let message = progress.borrow().encode_length_delimited_to_vec();
        output.send_data(message.into()).await;
        sleep(REPORT_INTERVAL).await;
    }
}

async fn until_reserve_is_reached(folder: &Path) -> Status {
    loop {
        if let Err(status) = check_room(folder).await {
            return status;
        }
        sleep(ROOM_INTERVAL).await;
    }
}

async fn check_room(folder: &Path) -> Done {
    let folder = folder.to_owned();
    blocking(
        move || if is_full(&folder)? { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) },
    )
    .await
}

/// Returns the repository's folder, if the URL is a path on this machine.
fn local_folder(url: &str) -> Option<PathBuf> {
    let repository = PathBuf::from(url.strip_prefix("local:").unwrap_or(url));
    if !repository.is_absolute() {
        return None;
    }
    Some(repository)
}

pub(crate) fn details(command: &VolumeCommand) -> Done<&ResticCommand> {
    command.restic.as_ref().ok_or_else(|| Status::invalid_argument("the command has no repository"))
}

fn refused(error: ResticError) -> Status {
    match error {
        ResticError::Damaged(_) => Status::data_loss(error.to_string()),
        _ => Status::failed_precondition(error.to_string()),
    }
}

/// Converts the error of a download to a status. The leader has just seen the snapshot, so a
/// missing one means that the repository is damaged.
pub(crate) fn unreadable(error: ResticError) -> Status {
    match error {
        ResticError::NoSnapshot => Status::data_loss(error.to_string()),
        _ => refused(error),
    }
}
