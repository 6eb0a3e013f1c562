//! The state that a node keeps between the commands of a transfer. A restart of `skepd` ends all
//! transfers.

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{Arc, Weak},
    time::Duration,
};

use skep_docker_client::Volume;
use skep_folder_copy::{Sender, Target, room};
use tokio::{sync::Mutex, time::Instant};
use tonic::Status;

use super::{
    docker::{generate_name, is_generated_name},
    kept::Held,
    saved_paths::Staged,
};
use crate::docker::LocalVolume as _;

/// The label of temporary volumes. Its value is the name of the real one.
pub const TEMPORARY_LABEL: &str = "skep.transfer-of";
const TEMPORARY_PREFIX: &str = "skep-transfer-";
/// Transfers are dropped when no command has come for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// How long an unused spare copy is kept. It outlasts one skipped hourly run.
const SPARE_TIMEOUT: Duration = Duration::from_secs(130 * 60);
/// A copy is made anew after this time, so that damage to it cannot stay in the backups.
const COPY_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// A spare copy stays only while its disk has this much room, and room for another copy.
const SPARE_ROOM_BYTES_MIN: u64 = 2 << 30;

/// A complete copy that the next backup only has to bring up to date.
pub struct Reusable {
    pub folder: PathBuf,
    pub size_bytes: u64,
}

/// The data that a commit would give to the volume.
#[derive(Default)]
pub enum Incoming {
    /// There is none, or a command has failed halfway.
    #[default]
    None,
    /// The data is in the temporary volume.
    Open(Box<Target>),
    /// The data is kept data that is being restored.
    Kept(Box<Held>),
    /// This file in the temporary volume has the output of a command, or the copy of a host path
    /// that is a file. It can only be saved.
    Dump(PathBuf),
    /// The data is the restored content of a host path, staged on the disk of that path.
    Staged(Box<Staged>),
    /// The volume has it.
    Committed,
}

pub struct Transfer {
    id: u64,
    pub temporary_name: String,
    pub sender: Mutex<Option<Sender>>,
    pub incoming: Mutex<Incoming>,
    pub reusable: parking_lot::Mutex<Option<Reusable>>,
    created_at: Instant,
}

impl Transfer {
    fn is_empty(&self) -> bool {
        self.sender.try_lock().is_ok_and(|sender| sender.is_none())
            && self.incoming.try_lock().is_ok_and(|incoming| matches!(*incoming, Incoming::None))
    }
}

#[derive(Default)]
pub struct Transfers {
    /// By the name of the volume. A new transfer replaces the one before, so a former leader cannot
    /// commit that one.
    current: HashMap<String, Arc<Transfer>>,
    /// All transfers, including those that only a running command still holds.
    all: Vec<Weak<Transfer>>,
    /// By the ID of the transfer, which all volumes of an operation share.
    used_at: HashMap<u64, Instant>,
    /// The reusable copies of ended transfers, by the name of the volume, with the time of the end.
    spare: HashMap<String, (Arc<Transfer>, Instant)>,
}

impl Transfers {
    pub fn get_or_begin(&mut self, name: &str, id: u64) -> Arc<Transfer> {
        self.get(name, id).unwrap_or_else(|_| {
            let transfer = Transfer {
                id,
                temporary_name: generate_name(TEMPORARY_PREFIX),
                sender: Mutex::default(),
                incoming: Mutex::default(),
                reusable: Default::default(),
                created_at: Instant::now(),
            };
            self.insert(name, transfer)
        })
    }

    fn insert(&mut self, name: &str, transfer: Transfer) -> Arc<Transfer> {
        let transfer = Arc::new(transfer);
        self.used_at.insert(transfer.id, Instant::now());
        self.all.push(Arc::downgrade(&transfer));
        self.current.insert(name.to_owned(), transfer.clone());
        transfer
    }

    /// Begins a transfer with the spare copy of the volume, unless there is none or it is in use.
    pub fn reuse(&mut self, name: &str, id: u64) -> Option<Arc<Transfer>> {
        let spare = Arc::into_inner(self.spare.remove(name)?.0)?;
        if spare.created_at.elapsed() >= COPY_AGE_MAX {
            return None;
        }
        // The copy counts as incomplete until the new transfer marks it as reusable.
        Some(self.insert(name, Transfer { id, reusable: Default::default(), ..spare }))
    }

    /// Ends a transfer, and keeps its copy if that is reusable.
    pub fn discard(&mut self, name: &str, id: u64) {
        if let Ok(transfer) = self.take(name, id)
            && transfer.reusable.lock().is_some()
        {
            self.spare.insert(name.to_owned(), (transfer, Instant::now()));
        }
    }

    /// Returns the size of a volume's spare copy, or 0 if it has none.
    pub fn spare_bytes(&self, name: &str) -> u64 {
        let Some((transfer, _)) = self.spare.get(name) else { return 0 };
        transfer.reusable.lock().as_ref().map_or(0, |copy| copy.size_bytes)
    }

    pub fn is_spare(&self, temporary_name: &str) -> bool {
        self.spare.values().any(|(transfer, _)| transfer.temporary_name == temporary_name)
    }

    /// Begins a new transfer for the volume. This replaces even a transfer with the same ID,
    /// because its earlier attempt may still be writing.
    pub fn begin_again(&mut self, name: &str, id: u64) -> Arc<Transfer> {
        self.current.remove(name);
        self.get_or_begin(name, id)
    }

    pub fn get(&mut self, name: &str, id: u64) -> Result<Arc<Transfer>, Status> {
        self.used_at.insert(id, Instant::now());
        self.current.get(name).filter(|transfer| transfer.id == id).cloned().ok_or_else(lost)
    }

    /// Removes and returns the transfer, which then ends when the caller drops it.
    pub fn take(&mut self, name: &str, id: u64) -> Result<Arc<Transfer>, Status> {
        self.get(name, id).inspect(|_| drop(self.current.remove(name)))
    }

    /// Drops the transfers that have failed or were abandoned.
    pub fn expire(&mut self) {
        self.current.retain(|_, transfer| Arc::strong_count(transfer) > 1 || !transfer.is_empty());
        for transfer in self.current.values().filter(|transfer| Arc::strong_count(transfer) > 1) {
            self.used_at.insert(transfer.id, Instant::now());
        }
        self.used_at.retain(|_, at| at.elapsed() < IDLE_TIMEOUT);
        self.current.retain(|_, transfer| self.used_at.contains_key(&transfer.id));
        self.spare.retain(|_, (transfer, at)| at.elapsed() < SPARE_TIMEOUT && has_room(transfer));
        self.all.retain(|transfer| transfer.strong_count() > 0);
    }

    pub fn needs(&self, temporary_name: &str) -> bool {
        self.all
            .iter()
            .filter_map(Weak::upgrade)
            .any(|transfer| transfer.temporary_name == temporary_name)
    }
}

fn has_room(spare: &Transfer) -> bool {
    spare.reusable.lock().as_ref().is_some_and(|copy| {
        room(&copy.folder).is_ok_and(|free| free.bytes >= SPARE_ROOM_BYTES_MIN + copy.size_bytes)
    })
}

/// Whether a transfer has created this volume. A power cut can lose its label. A spec can give any
/// volume the label, so the name must always fit.
pub fn is_temporary(volume: &Volume) -> bool {
    let labels = Some(&volume.labels).filter(|labels| !labels.is_empty());
    is_generated_name(TEMPORARY_PREFIX, &volume.name)
        && volume.folder().is_ok()
        && labels.is_none_or(|labels| labels.contains_key(TEMPORARY_LABEL))
}

pub fn lost() -> Status {
    Status::unavailable("the transfer was interrupted, or skepd was restarted")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_copy_is_reused_only_for_a_day() {
        let mut transfers = Transfers::default();
        let mut transfer = Some(transfers.get_or_begin("data", 0));
        for (id, is_reused) in [(1, true), (2, false)] {
            let copy = Reusable { folder: PathBuf::new(), size_bytes: 0 };
            *transfer.unwrap().reusable.lock() = Some(copy);
            transfers.discard("data", id - 1);
            tokio::time::advance(COPY_AGE_MAX / 2).await;
            transfer = transfers.reuse("data", id);
            assert_eq!(transfer.is_some(), is_reused, "{id}");
        }
    }
}
