//! Saves a volume or a host path, its copy, or a dump as a snapshot.

use std::path::{Path, PathBuf};

use skep_proto::skep::{ResticProgress, VolumeCommand};
use skep_restic::{Progress, Save, Source};
use tonic::Status;

use super::{Done, OpenFolder, changes::has_hidden_change, details, refused};
use crate::volumes::{
    Volumes, marks,
    streams::blocking,
    transfers::{Incoming, lost},
};

/// What restic reads.
struct Data {
    path: PathBuf,
    source: Source,
    /// Whether restic may skip the files that look as in the previous snapshot.
    may_skip: bool,
}

impl Volumes {
    pub(in crate::volumes) async fn save(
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
        let data = Data { path: path.clone(), source: Source::Live, may_skip: true };
        let saved = self.upload(data, command, progress).await?;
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
        // It does not expire while this command has it.
        let transfer = self.transfers.lock().get(&command.name, command.transfer_id)?;
        let (path, is_dump) = match &*transfer.incoming.lock().await {
            Incoming::Open(target) => (target.path().to_owned(), false),
            Incoming::Dump(file) => (file.clone(), true),
            _ => return Err(lost()),
        };
        let temporary = self.docker.volume(&transfer.temporary_name).await?.ok_or_else(lost)?;
        let folder = OpenFolder::open(temporary.folder()?.to_owned()).await?;
        let may_skip = !is_dump && self.shows_all_changes(command).await;
        let saved =
            self.upload(Data { path, source: Source::Copy, may_skip }, command, progress).await;
        // A volume that was pruned meanwhile could look complete.
        if self.still_has(&transfer.temporary_name, &folder).await? { saved } else { Err(lost()) }
    }

    /// Whether restic may skip files with an unchanged size and time. False after any error.
    async fn shows_all_changes(&self, command: &VolumeCommand) -> bool {
        let since = command.restic.as_ref().map_or(0, |details| details.previous_at);
        let Ok(folder) = self.folder(&command.name).await else { return false };
        since > 0 && !blocking(move || has_hidden_change(&folder, since)).await.unwrap_or(true)
    }

    async fn upload(
        &self,
        data: Data,
        command: &VolumeCommand,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        let details = details(command)?;
        let save = Save {
            path: &data.path,
            source: data.source,
            host: &details.host,
            tags: &details.tags,
            parent: Some(details.snapshot_id.as_str()).filter(|id| data.may_skip && !id.is_empty()),
        };
        self.restic(details).save_folder(&save, progress).await.map_err(refused)
    }
}

/// A host path has no mark.
async fn check_mark(folder: &Path, command: &VolumeCommand) -> Done {
    if skep_objects::data_names::path(&command.name).is_some() {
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
