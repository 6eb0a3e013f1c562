//! Saves a volume or a host path, its copy, or a dump as a snapshot.

use std::{fs::File, path::Path};

use skep_proto::skep::{ResticProgress, VolumeCommand};
use skep_restic::{Progress, Save, Source};
use tonic::Status;

use super::{Done, OpenFolder, details, refused};
use crate::{
    Volumes,
    docker::LocalVolume as _,
    marks,
    streams::blocking,
    transfers::{Incoming, lost},
};

impl Volumes {
    pub(crate) async fn save(
        &self,
        command: &VolumeCommand,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        if command.transfer_id == 0 {
            self.save_live(command, progress).await
        } else {
            self.save_transfer(command, progress).await
        }
    }

    async fn save_live(
        &self,
        command: &VolumeCommand,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        let name = &command.name;
        let path = self.folder(name).await?;
        let folder = OpenFolder::open(path.clone()).await?;
        check_mark(&path, command).await?;

        // A write through a mapping sets the file's time only if its page was clean. A file system
        // that cannot be synced is still saved.
        let synced = path.clone();
        let _ = blocking(move || Ok(rustix::fs::syncfs(File::open(synced)?)?)).await;

        let saved = self.upload(&path, Source::Live, command, progress).await?;
        if !self.still_has(name, &folder).await? {
            return Err(Status::failed_precondition(format!(
                "volume {name} was removed or replaced during its backup"
            )));
        }
        check_mark(&path, command).await.map(|()| saved)
    }

    async fn save_transfer(
        &self,
        command: &VolumeCommand,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        // The transfer does not expire while this command holds it.
        let transfer = self.transfers.lock().get(&command.name, command.transfer_id)?;
        let path = match &*transfer.incoming.lock().await {
            Incoming::Open(target) => target.path().to_owned(),
            Incoming::Dump(file) => file.clone(),
            _ => return Err(lost()),
        };
        let temporary = self.docker.volume(&transfer.temporary_name).await?.ok_or_else(lost)?;
        let folder = OpenFolder::open(temporary.folder()?.to_owned()).await?;
        let saved = self.upload(&path, Source::Copy, command, progress).await;
        // A volume that was pruned meanwhile could look complete.
        if self.still_has(&transfer.temporary_name, &folder).await? { saved } else { Err(lost()) }
    }

    async fn upload(
        &self,
        path: &Path,
        source: Source,
        command: &VolumeCommand,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        let details = details(command)?;
        let save = Save {
            path,
            source,
            host: &details.host,
            tags: &details.tags,
            parent: Some(details.snapshot_id.as_str()).filter(|id| !id.is_empty()),
        };
        self.restic(details).save_folder(&save, progress).await.map_err(refused)
    }
}

/// Checks that a volume has the data mark that the command expects. A host path has no mark, and
/// always passes.
async fn check_mark(folder: &Path, command: &VolumeCommand) -> Done {
    if skep_objects::backups::data_names::path(&command.name).is_some() {
        return Ok(());
    }
    let folder = folder.to_owned();
    let mark = blocking(move || marks::read(&folder)).await?;
    if mark.is_some() && mark == command.expected_mark {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "volume {} does not have its pinned data; 'skep volume ls' shows its state",
        command.name
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_host_path_is_saved_without_a_mark() {
        let folder = tempfile::tempdir().unwrap();
        for (name, is_saved) in [("web:/srv/media", true), ("media", false)] {
            let command = VolumeCommand { name: name.into(), ..Default::default() };
            assert_eq!(check_mark(folder.path(), &command).await.is_ok(), is_saved, "{name}");
        }
    }
}
