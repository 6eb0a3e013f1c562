//! The managers' commands. Each reaches only the volumes or the host paths that it names.

use std::{
    io::{self, Read},
    path::{Path, PathBuf},
    time::SystemTime,
};

use prost::Message as _;
use skep_client::containers::{FrameReceiver, FrameSender};
use skep_folder_copy::{
    Round, Sender, Size, Target,
    archive::{self, Layout},
    measure, receive, room,
};
use skep_objects::{backups::data_names, volumes::is_valid_name};
use skep_proto::skep::{KeptData, VolumeCommand, VolumeFacts, volume_command::Action};
use skep_restic::Progress;
use tokio::runtime::Handle;
use tonic::Status;

use super::{
    Volumes,
    backups::reporting,
    kept::{Held, folders},
    streams::{blocking, consume, produce},
    transfers::{Incoming, TEMPORARY_LABEL, Transfer, lost},
};
use crate::docker::LocalVolume as _;

type Done = Result<(), Status>;

impl Volumes {
    pub async fn answer(
        &self,
        command: &VolumeCommand,
        output: &FrameSender,
        input: FrameReceiver,
    ) -> Done {
        let (name, id) = (command.name.as_str(), command.transfer_id);
        let progress = Progress::default();
        match command.action() {
            Action::PullImage => self.pull(&command.image, &command.registry_auth).await,
            Action::FindPaths => {
                for (volume, path) in command.volume_names.iter().zip(&command.paths) {
                    self.check_binds(volume, path).await?;
                }
                let found = self.find_paths(command.paths.clone()).await?;
                output.send_data(found.encode_to_vec().into()).await;
                Ok(())
            }
            Action::CreatePaths => self.create_paths(command.paths.clone()).await,
            Action::FindLeftovers => {
                output.send_data(self.leftovers(command).await?.encode_to_vec().into()).await;
                Ok(())
            }
            _ if !accepts(command.action(), name) => {
                Err(Status::invalid_argument("invalid name of a volume"))
            }
            Action::Inspect => {
                output.send_data(self.inspect(name).await?.encode_to_vec().into()).await;
                Ok(())
            }
            Action::Identify => {
                output.send_data(self.identify(name).await?.encode_to_vec().into()).await;
                Ok(())
            }
            Action::Mark => self.mark(command).await,
            Action::Begin => self.begin(name, id).await,
            Action::BeginRestore => self.begin_restore(name, id, &command.kept_id).await,
            Action::Send => self.send(name, id, Round::Live, output).await,
            Action::SendLast => {
                self.check_stopped(name).await?;
                self.send(name, id, Round::Last, output).await?;
                self.check_stopped(name).await
            }
            // The last round copies it.
            Action::Receive if self.single_file(name).await?.is_some() => Ok(()),
            Action::Receive => self.write(name, id, input, receive).await,
            Action::Unpack => {
                let layout = layout(command);
                self.write(name, id, input, move |target, input| {
                    archive::unpack(input, target, &layout)
                })
                .await
            }
            Action::UnpackPlain => {
                let folders = command.paths.clone();
                self.write(name, id, input, move |target, input| {
                    archive::unpack_plain(input, target, &folders)
                })
                .await
            }
            Action::Merge => {
                // The outcome names each changed file, which may be too much for one frame.
                for part in self
                    .merge(name, input)
                    .await?
                    .encode_to_vec()
                    .chunks(super::streams::FRAME_BYTES)
                {
                    output.send_data(part.to_vec().into()).await;
                }
                Ok(())
            }
            Action::Pack => self.pack(name, id, output).await,
            Action::Commit => self.commit(command).await,
            Action::Discard => {
                self.transfers.lock().discard(name, id);
                self.refresh().await.map(drop)
            }
            Action::Remove => {
                if let Some(kept) = self.remove(name, command.purge).await? {
                    output.send_data(kept.encode_to_vec().into()).await;
                }
                Ok(())
            }
            Action::Probe => {
                let found = self.probe(command).await?;
                output.send_data(found.encode_length_delimited_to_vec().into()).await;
                Ok(())
            }
            Action::Drill => reporting(output, &progress, self.drill(command, &progress)).await,
            Action::CopyPaused
                if !command.volume_names.iter().all(|it| accepts(Action::Send, it)) =>
            {
                Err(Status::invalid_argument("invalid name of a volume"))
            }
            Action::CopyPaused => {
                reporting(output, &progress, self.copy_paused(command, &progress)).await
            }
            Action::Dump => reporting(output, &progress, self.dump(command, &progress)).await,
            Action::Save => reporting(output, &progress, self.save(command, &progress)).await,
            Action::Fetch => reporting(output, &progress, self.fetch(command, &progress)).await,
            Action::Unspecified => {
                Err(Status::unimplemented("skepd there does not know this command; upgrade it"))
            }
        }
    }

    pub(super) async fn inspect(&self, name: &str) -> Result<VolumeFacts, Status> {
        let info = self.docker.info().await?;
        let volume =
            if data_names::is_volume(name) { self.docker.volume(name).await? } else { None };
        let folder = match (&volume, data_names::path(name)) {
            (Some(volume), _) => Some(volume.folder()?.to_owned()),
            (None, Some(path)) => match self.host_path(path).await {
                Err(status) if status.code() == tonic::Code::NotFound => None,
                path => Some(path?),
            },
            (None, None) => None,
        };
        let exists = folder.is_some();
        let root = info.docker_root_dir;
        // Under userns-remap, the name of the engine's folder is UID.GID.
        let is_remapped = info.security_options.iter().any(|option| option == "name=userns");
        let id_mapping =
            root.file_name().filter(|_| is_remapped).unwrap_or_default().display().to_string();
        let size =
            blocking(move || folder.map_or(Ok(Size::default()), |folder| size_of(&folder))).await?;
        let containers = self.users_of(name).await?;
        let anonymous_volumes = super::anonymous::with_files(&containers, &root).await;
        let kept = self.kept.list().await?;
        let kept_size = self.kept.measure(&kept).await;
        let free = blocking(move || room(&root.join("volumes"))).await?;
        self.set_size(name, Some(size.bytes));
        let stopped =
            containers.iter().filter(|container| !container.is_running() && !container.is_task());
        let others =
            containers.iter().filter(|container| container.is_running() && !container.is_task());
        Ok(VolumeFacts {
            exists,
            size_bytes: size.bytes,
            files: size.files,
            labels: volume.map(|volume| volume.labels).unwrap_or_default(),
            free_bytes: free.bytes.saturating_add(kept_size.bytes),
            free_files: free.files.saturating_add(kept_size.files),
            id_mapping,
            keeps_data: true,
            kept: self.kept.messages(&kept, Some(name)),
            anonymous_volumes,
            kept_bytes: kept_size.bytes,
            spare_bytes: self.transfers.lock().spare_bytes(name),
            stopped_containers: stopped.map(|container| container.name().to_owned()).collect(),
            other_containers: others.map(|container| container.name().to_owned()).collect(),
        })
    }

    pub(super) async fn begin(&self, name: &str, id: u64) -> Done {
        let transfer = self.transfers.lock().get_or_begin(name, id);
        let folder = self.create_temporary(name, &transfer).await?;
        let target = blocking(move || Target::open(&folder)).await?;
        let (kept, runtime) = (self.kept.clone(), Handle::current());
        let target = target.on_full_disk(move || runtime.block_on(kept.make_room()));
        *transfer.incoming.lock().await = Incoming::Open(target.into());
        Ok(())
    }

    /// Returns the folder of the transfer's temporary volume.
    pub(super) async fn create_temporary(
        &self,
        name: &str,
        transfer: &Transfer,
    ) -> Result<PathBuf, Status> {
        let labels = [(TEMPORARY_LABEL.to_owned(), name.to_owned())].into();
        Ok(self.docker.create_volume(&transfer.temporary_name, &labels).await?.folder()?.to_owned())
    }

    pub(super) async fn begin_restore(&self, name: &str, id: u64, kept_id: &str) -> Done {
        let transfer = self.transfers.lock().get_or_begin(name, id);
        let held = self.kept.hold_for_restore(name, kept_id).await?;
        *transfer.incoming.lock().await = Incoming::Kept(held.into());
        Ok(())
    }

    async fn send(&self, name: &str, id: u64, round: Round, output: &FrameSender) -> Done {
        let transfer = match round {
            Round::Live => self.transfers.lock().get_or_begin(name, id),
            Round::Last => self.transfers.lock().get(name, id)?,
        };
        if let Some(file) = self.single_file(name).await? {
            return if round == Round::Last {
                self.copy_file(file, &transfer).await
            } else {
                Ok(())
            };
        }
        let mut kept = transfer.sender.lock().await;
        let mut sender = match kept.take() {
            Some(sender) => sender,
            None => Sender::new(&self.folder(name).await?, &self.temporary_folder),
        };
        *kept = Some(
            produce(output, move |out| sender.send(round, SystemTime::now(), out).map(|()| sender))
                .await?,
        );
        Ok(())
    }

    /// Writes the input into the temporary volume. After a failure that cannot be committed.
    async fn write(
        &self,
        name: &str,
        id: u64,
        input: FrameReceiver,
        apply: impl FnOnce(&mut Target, &mut dyn Read) -> io::Result<()> + Send + 'static,
    ) -> Done {
        let transfer = self.transfers.lock().get(name, id)?;
        let mut incoming = transfer.incoming.lock().await;
        let Incoming::Open(mut target) = std::mem::take(&mut *incoming) else { return Err(lost()) };
        *incoming = Incoming::Open(
            consume(input, move |input| apply(&mut target, input).map(|()| target)).await?,
        );
        Ok(())
    }

    async fn pack(&self, name: &str, id: u64, output: &FrameSender) -> Done {
        let snapshot = (id != 0).then(|| self.transfers.lock().take(name, id)).transpose()?;
        let name = snapshot.as_ref().map_or(name, |snapshot| &snapshot.temporary_name);
        let folder = self.folder(name).await?;
        produce(output, move |out| archive::pack(&folder, out)).await?;
        // Without this, a volume that was pruned meanwhile would look complete.
        self.folder(name).await.map(drop)
    }

    /// Removes a volume, and returns what is kept of it.
    pub(super) async fn remove(&self, name: &str, purge: bool) -> Result<Option<KeptData>, Status> {
        self.remove_containers(name).await?;
        let held = match self.docker.volume(name).await? {
            Some(volume) if !purge => self.kept.take_from(&volume).await.map_err(cannot_keep)?,
            _ => None,
        };
        if let Err(status) = self.docker.remove_volume(name).await {
            // If this fails too, the data is still kept.
            if let Some(held) = held {
                let _ = self.put_back(held, name).await;
            }
            return Err(status.into());
        }
        if purge {
            self.kept.purge(name).await?;
        }
        let kept = held.and_then(|held| self.kept.messages(&[held.kept], None).pop());
        self.refresh().await.map(|_| kept)
    }

    async fn put_back(&self, held: Held, name: &str) -> Done {
        let folder = self.folder(name).await?;
        // The whole value moves to the thread, so that it stays held until the rename.
        blocking(move || folders::move_to_empty(&held.kept.folder, &folder).map(|()| drop(held)))
            .await
    }

    /// Removes the stopped task containers that mount the volume. Swarm keeps them, and they would
    /// prevent the volume's removal.
    async fn remove_containers(&self, name: &str) -> Done {
        let containers = self.users_of(name).await?;
        if let Some(container) =
            containers.iter().find(|container| container.is_running() || !container.is_task())
        {
            return Err(Status::failed_precondition(format!(
                "container {} uses volume {name}; remove it first",
                container.name()
            )));
        }
        for container in containers {
            self.remove_container(&container.id).await?;
        }
        Ok(())
    }

    pub(super) async fn check_stopped(&self, name: &str) -> Done {
        match self.users_of(name).await?.iter().find(|container| container.is_running()) {
            Some(container) => Err(Status::failed_precondition(format!(
                "container {} still uses volume {name}",
                container.name()
            ))),
            None => Ok(()),
        }
    }

    /// Returns the folder on the host for the name of a volume or a host path.
    pub(super) async fn folder(&self, name: &str) -> Result<PathBuf, Status> {
        if let Some(path) = data_names::path(name) {
            return self.whole_host_path(path).await;
        }
        let volume = self.docker.volume(name).await?;
        Ok(volume
            .ok_or_else(|| Status::not_found(format!("it has no volume {name}")))?
            .folder()?
            .to_owned())
    }
}

/// Returns whether `name` is valid for the action. Only the steps of backups and restores accept
/// names other than volume names.
fn accepts(action: Action, name: &str) -> bool {
    use Action::*;
    match action {
        Inspect | Begin | Send | SendLast | Receive | Commit | Fetch | CopyPaused => {
            is_valid_name(name) || data_names::path(name).is_some()
        }
        Dump | Save | Discard => data_names::is_valid(name),
        _ => is_valid_name(name),
    }
}

/// Returns the size of a file, or of a folder's contents.
pub(super) fn size_of(path: &Path) -> io::Result<Size> {
    let found = path.metadata()?;
    if found.is_file() { Ok(Size { bytes: found.len(), files: 1 }) } else { measure(path) }
}

/// Returns the archive layout that the command asks for. Commands from older managers set neither
/// option.
fn layout(command: &VolumeCommand) -> Layout {
    if !command.from_folder.is_empty() {
        Layout::FromFolder(command.from_folder.clone())
    } else if command.refuse_top_folder {
        Layout::WithoutTopFolder
    } else {
        Layout::AsIs
    }
}

fn cannot_keep(status: Status) -> Status {
    let why = status.message();
    Status::new(
        status.code(),
        format!("cannot keep the data ({why}); 'skep volume rm --purge' deletes it at once"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_restore_may_change_a_host_path() {
        for (action, expected) in [
            (Action::Fetch, [true, true, false]),
            (Action::Commit, [true, true, false]),
            (Action::Remove, [true, false, false]),
            (Action::Merge, [true, false, false]),
            (Action::Mark, [true, false, false]),
        ] {
            let found = ["data", "web:/srv/data", "../data"].map(|name| accepts(action, name));
            assert_eq!(found, expected, "{}", action.as_str_name());
        }
    }
}
