//! What a node remembers between the commands of a transfer. A restart of `skepd` ends them all.

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{Arc, Weak},
    time::Duration,
};

use skep_folder_copy::{Sender, Target};
use tokio::{sync::Mutex, time::Instant};
use tonic::Status;

use super::{
    docker::{Volume, generate_name, is_generated_name},
    kept::Held,
    saved_paths::Staged,
};

/// The label of temporary volumes. Its value is the name of the real one.
pub const TEMPORARY_LABEL: &str = "skep.transfer-of";
const TEMPORARY_PREFIX: &str = "skep-transfer-";
/// Transfers are dropped when no command has come for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// The data that a commit would give to the volume.
#[derive(Default)]
pub enum Incoming {
    /// There is none, or a command has failed halfway.
    #[default]
    None,
    /// It is in the temporary volume.
    Open(Box<Target>),
    /// It is kept data that is being restored.
    Kept(Box<Held>),
    /// This file in the temporary volume has the output of a command, or the copy of a host path
    /// that is a file. It can only be saved.
    Dump(PathBuf),
    /// It is the restored data of a host path, on the disk of that path.
    Staged(Box<Staged>),
    /// The volume has it.
    Committed,
}

pub struct Transfer {
    id: u64,
    pub temporary_name: String,
    pub sender: Mutex<Option<Sender>>,
    pub incoming: Mutex<Incoming>,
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
    /// Also those that only a running command still has.
    all: Vec<Weak<Transfer>>,
    used_at: Option<Instant>,
}

impl Transfers {
    pub fn get_or_begin(&mut self, name: &str, id: u64) -> Arc<Transfer> {
        self.get(name, id).unwrap_or_else(|_| {
            let temporary_name = generate_name(TEMPORARY_PREFIX);
            let transfer = Arc::new(Transfer {
                id,
                temporary_name,
                sender: Mutex::default(),
                incoming: Mutex::default(),
            });
            self.all.push(Arc::downgrade(&transfer));
            self.current.insert(name.to_owned(), transfer.clone());
            transfer
        })
    }

    /// Also replaces a transfer with this ID, whose earlier attempt may still be writing.
    pub fn begin_again(&mut self, name: &str, id: u64) -> Arc<Transfer> {
        self.current.remove(name);
        self.get_or_begin(name, id)
    }

    pub fn get(&mut self, name: &str, id: u64) -> Result<Arc<Transfer>, Status> {
        self.used_at = Some(Instant::now());
        self.current.get(name).filter(|transfer| transfer.id == id).cloned().ok_or_else(lost)
    }

    /// The transfer then ends with the caller.
    pub fn take(&mut self, name: &str, id: u64) -> Result<Arc<Transfer>, Status> {
        self.get(name, id).inspect(|_| drop(self.current.remove(name)))
    }

    /// Drops the transfers that have failed or were abandoned.
    pub fn expire(&mut self) {
        self.current.retain(|_, transfer| Arc::strong_count(transfer) > 1 || !transfer.is_empty());
        if self.current.values().any(|transfer| Arc::strong_count(transfer) > 1) {
            self.used_at = Some(Instant::now());
        } else if self.used_at.is_some_and(|at| at.elapsed() >= IDLE_TIMEOUT) {
            self.current.clear();
        }
        self.all.retain(|transfer| transfer.strong_count() > 0);
    }

    pub fn needs(&self, temporary_name: &str) -> bool {
        self.all
            .iter()
            .filter_map(Weak::upgrade)
            .any(|transfer| transfer.temporary_name == temporary_name)
    }
}

/// Whether a transfer has created this volume. A power cut can lose its label. A spec can give any
/// volume the label, so the name must always fit.
pub fn is_temporary(volume: &Volume) -> bool {
    let labels = volume.labels.as_ref().filter(|labels| !labels.is_empty());
    is_generated_name(TEMPORARY_PREFIX, &volume.name)
        && volume.folder().is_ok()
        && labels.is_none_or(|labels| labels.contains_key(TEMPORARY_LABEL))
}

pub fn lost() -> Status {
    Status::unavailable("the transfer was interrupted, or skepd was restarted")
}
