//! The managers' commands. Each reaches only the volume that it names.

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    time::SystemTime,
};

use prost::Message as _;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use skep_client::containers::{FrameReceiver, FrameSender};
use skep_folder_copy::{Round, Sender, Size, Target, archive, measure, receive, room};
use skep_objects::volumes::is_valid_name;
use skep_proto::skep::{VolumeCommand, VolumeFacts, volume_command::Action};
use tonic::Status;

use super::{
    Volumes,
    streams::{blocking, consume, produce},
    transfers::{Incoming, TEMPORARY_LABEL, lost},
};

type Done = Result<(), Status>;

impl Volumes {
    pub async fn answer(
        &self,
        command: &VolumeCommand,
        output: &FrameSender,
        input: FrameReceiver,
    ) -> Done {
        let (name, id) = (command.name.as_str(), command.transfer_id);
        match command.action() {
            Action::PullImage => self.docker.pull(&command.image, &command.registry_auth).await,
            _ if !is_valid_name(name) => Err(Status::invalid_argument("invalid name of a volume")),
            Action::Inspect => {
                output.send_data(self.inspect(name).await?.encode_to_vec().into()).await;
                Ok(())
            }
            Action::Begin => self.begin(name, id).await,
            Action::Send => self.send(name, id, Round::Live, output).await,
            Action::SendLast => {
                self.check_stopped(name).await?;
                self.send(name, id, Round::Last, output).await?;
                self.check_stopped(name).await
            }
            Action::Receive => self.write(name, id, input, receive).await,
            Action::Unpack => {
                self.write(name, id, input, |target, input| archive::unpack(input, target)).await
            }
            Action::Pack => self.pack(name, id, output).await,
            Action::Commit => self.commit(command).await,
            Action::Discard => {
                drop(self.transfers.lock().take(name, id));
                self.refresh().await.map(drop)
            }
            Action::Remove => self.remove(name).await,
            Action::Unspecified => {
                Err(Status::unimplemented("skepd there does not know this command; upgrade it"))
            }
        }
    }

    async fn inspect(&self, name: &str) -> Result<VolumeFacts, Status> {
        let (volume, info) = (self.docker.volume(name).await?, self.docker.info().await?);
        let folder =
            volume.as_ref().map(|volume| volume.folder().map(Path::to_owned)).transpose()?;
        let root = PathBuf::from(info["DockerRootDir"].as_str().unwrap_or_default());
        // Under userns-remap, the name of the engine's folder is UID.GID.
        let is_remapped = info["SecurityOptions"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|option| option == "name=userns");
        let id_mapping =
            root.file_name().filter(|_| is_remapped).unwrap_or_default().display().to_string();
        let size =
            blocking(move || folder.map_or(Ok(Size::default()), |folder| measure(&folder))).await?;
        let free = blocking(move || room(&root.join("volumes"))).await?;
        self.set_size(name, Some(size.bytes));
        let containers = self.docker.containers(name).await?;
        let others =
            containers.iter().filter(|container| container.is_running() && !container.is_task());
        Ok(VolumeFacts {
            exists: volume.is_some(),
            size_bytes: size.bytes,
            files: size.files,
            labels: volume.and_then(|volume| volume.labels).unwrap_or_default(),
            free_bytes: free.bytes,
            free_files: free.files,
            id_mapping,
            other_containers: others.map(|container| container.name().to_owned()).collect(),
        })
    }

    async fn begin(&self, name: &str, id: u64) -> Done {
        let transfer = self.transfers.lock().get_or_begin(name, id);
        let labels = [(TEMPORARY_LABEL.to_owned(), name.to_owned())].into();
        let folder =
            self.docker.create(&transfer.temporary_name, &labels).await?.folder()?.to_owned();
        let target = blocking(move || Target::open(&folder)).await?;
        *transfer.incoming.lock().await = Incoming::Open(target.into());
        Ok(())
    }

    async fn send(&self, name: &str, id: u64, round: Round, output: &FrameSender) -> Done {
        let transfer = match round {
            Round::Live => self.transfers.lock().get_or_begin(name, id),
            Round::Last => self.transfers.lock().get(name, id)?,
        };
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
        apply: fn(&mut Target, &mut dyn Read) -> io::Result<()>,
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

    async fn commit(&self, command: &VolumeCommand) -> Done {
        let VolumeCommand { name, labels, transfer_id, may_replace, .. } = command.clone();
        let transfer = self.transfers.lock().get(&name, transfer_id)?;
        self.check_stopped(&name).await?;
        let folder = self.docker.create(&name, &labels).await?.folder()?.to_owned();
        // The state changes on the same thread, so that no repeated command exchanges them back.
        blocking(move || {
            let mut incoming = transfer.incoming.blocking_lock();
            match &*incoming {
                Incoming::None => return Err(io::ErrorKind::BrokenPipe.into()),
                Incoming::Open(target) => exchange(target.path(), &folder, may_replace)?,
                Incoming::Committed => {}
            }
            *incoming = Incoming::Committed;
            folder.ancestors().take(3).try_for_each(|folder| File::open(folder)?.sync_all())
        })
        .await
    }

    /// Swarm keeps the containers of old tasks, and they would prevent the removal.
    async fn remove(&self, name: &str) -> Done {
        let containers = self.docker.containers(name).await?;
        if let Some(container) =
            containers.iter().find(|container| container.is_running() || !container.is_task())
        {
            return Err(Status::failed_precondition(format!(
                "container {} uses volume {name}; remove it first",
                container.name()
            )));
        }
        for container in containers {
            self.docker.delete(&format!("/containers/{}", container.id)).await?;
        }
        self.docker.delete(&format!("/volumes/{name}")).await?;
        self.refresh().await.map(drop)
    }

    async fn check_stopped(&self, name: &str) -> Done {
        match self.docker.containers(name).await?.iter().find(|container| container.is_running()) {
            Some(container) => Err(Status::failed_precondition(format!(
                "container {} still uses volume {name}",
                container.name()
            ))),
            None => Ok(()),
        }
    }

    async fn folder(&self, name: &str) -> Result<PathBuf, Status> {
        let volume = self.docker.volume(name).await?;
        Ok(volume
            .ok_or_else(|| Status::not_found(format!("it has no volume {name}")))?
            .folder()?
            .to_owned())
    }
}

/// A plain rename replaces only an empty folder, but works on every file system.
fn exchange(new: &Path, present: &Path, may_replace: bool) -> io::Result<()> {
    if present.is_symlink() {
        return Err(io::Error::other(format!(
            "{} is a link, and cannot be replaced",
            present.display()
        )));
    }
    if present.read_dir()?.next().is_none() {
        std::fs::rename(new, present)?;
        // Some engines do not remove a volume without its folder.
        return std::fs::create_dir(new);
    }
    if !may_replace {
        return Err(io::Error::other("the volume has data; --replace deletes that data"));
    }
    renameat_with(CWD, new, CWD, present, RenameFlags::EXCHANGE).map_err(|error| {
        io::Error::other(format!(
            "cannot replace the volume's folder ({error}); remove the volume first"
        ))
    })
}
