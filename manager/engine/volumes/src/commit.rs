//! Gives a volume the data of a transfer in one step, and keeps its former data.

use std::{io, path::PathBuf};

use skep_proto::skep::{DataMark, VolumeCommand};
use tonic::Status;

use super::{
    Volumes,
    kept::{Description, Held, folders},
    marks,
    streams::blocking,
    transfers::{Incoming, lost},
};
use crate::docker::LocalVolume as _;

/// The volume that gets the data.
struct Destination {
    folder: PathBuf,
    may_replace: bool,
    mark: Option<DataMark>,
    /// Describes its present data.
    former: Description,
    /// An empty kept volume for that data. A restore needs none.
    spare: Option<Held>,
}

impl Volumes {
    pub(super) async fn commit(&self, command: &VolumeCommand) -> Result<(), Status> {
        let VolumeCommand { name, mut labels, transfer_id, may_replace, mark, .. } =
            command.clone();
        let transfer = match self.transfers.lock().get(&name, transfer_id) {
            Err(_) if command.refuse_if_lost => return Err(lost_for_good()),
            transfer => transfer?,
        };
        self.check_stopped(&name).await?;
        if let Some(path) = skep_objects::backups::data_names::path(&name) {
            // While any container runs on such a volume, even to read, the engine keeps the old
            // folder mounted and gives it to the new tasks.
            for volume in self.bound_volumes(path).await? {
                self.check_stopped(&volume).await?;
            }
            return self.commit_path(transfer, transfer_id).await;
        }
        let (is_open, restored) = match &*transfer.incoming.lock().await {
            Incoming::Open(_) => (true, None),
            Incoming::Kept(held) => (false, Some(held.kept.clone())),
            Incoming::None if command.refuse_if_lost => return Err(lost_for_good()),
            Incoming::None | Incoming::Dump(_) | Incoming::Staged(_) | Incoming::Committed => {
                (false, None)
            }
        };
        if let Some(kept) = restored {
            self.check_stopped(&kept.name).await?;
            labels = kept.description.unwrap_or_default().labels;
        }
        let volume = self.docker.create_volume(&name, &labels).await?;
        let folder = volume.folder()?.to_owned();
        let present = folder.clone();
        let has_data = !blocking(move || folders::is_empty(&present)).await?;
        let spare = if is_open && has_data && may_replace {
            Some(self.kept.create(&name).await?)
        } else {
            None
        };
        let former = Description::of(&volume, Some(transfer_id));
        let destination = Destination { folder, may_replace, mark, former, spare };
        // The state changes on the same thread, so that no repeated command exchanges them back.
        blocking(move || destination.fill(&mut transfer.incoming.blocking_lock())).await?;
        // The command line looks for the kept data in the report. The next one has it anyway.
        let _ = self.update_report().await;
        Ok(())
    }
}

impl Destination {
    /// Moves the incoming data into the volume. If that fails, the transfer can no longer be
    /// committed.
    fn fill(&self, incoming: &mut Incoming) -> io::Result<()> {
        match std::mem::take(incoming) {
            Incoming::None | Incoming::Dump(_) | Incoming::Staged(_) => {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            Incoming::Open(target) if self.prepare()? => {
                let spare = &self.spare.as_ref().ok_or_else(has_data)?.kept.folder;
                folders::stage(target.path(), spare, self.former.clone())?;
                folders::exchange(spare, &self.folder)?;
            }
            Incoming::Open(target) => folders::move_to_empty(target.path(), &self.folder)?,
            Incoming::Kept(held) if self.prepare()? => {
                let before = held.kept.description.clone();
                folders::announce(&held.kept.folder, before, self.former.clone())?;
                folders::exchange(&held.kept.folder, &self.folder)?;
            }
            Incoming::Kept(held) => folders::move_to_empty(&held.kept.folder, &self.folder)?,
            Incoming::Committed => {}
        }
        *incoming = Incoming::Committed;
        folders::sync(&self.folder)
    }

    /// Checks and marks the volume, and returns whether it has data.
    fn prepare(&self) -> io::Result<bool> {
        if self.folder.is_symlink() {
            return Err(io::Error::other(format!(
                "{} is a link, and cannot be replaced",
                self.folder.display()
            )));
        }
        let is_empty = folders::is_empty(&self.folder)?;
        if !is_empty && !self.may_replace {
            return Err(has_data());
        }
        marks::before_commit(&self.folder, self.mark.as_ref())?;
        Ok(!is_empty)
    }
}

/// Returns the error for a lost transfer, with a status code that a manager does not retry.
pub fn lost_for_good() -> Status {
    Status::failed_precondition(lost().message())
}

fn has_data() -> io::Error {
    io::Error::other("the volume has data; --replace replaces that data")
}
