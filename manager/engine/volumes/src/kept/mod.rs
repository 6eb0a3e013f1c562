//! The former data of volumes that were replaced or removed.
//!
//! Each kept folder is in a volume of its own, named `skep-kept-…`. The engine takes every folder
//! beside its volumes for a volume anyway, and only there is a rename sure to work. `folders` moves
//! the data, and `deletion` decides when it goes.

mod deletion;
mod description;
pub mod folders;
#[cfg(test)]
mod tests;

use std::{
    collections::{HashMap, HashSet},
    path::PathBuf,
    sync::Arc,
};

use parking_lot::Mutex;
use serde_json::Value;
use skep_docker_client::{Engine, Volume};
use skep_folder_copy::{Size, is_full, measure};
use skep_proto::skep::KeptData;
use tokio::time::Instant;
use tonic::Status;

use self::description::now_millis;
use super::{
    docker::{generate_name, is_generated_name},
    streams::blocking,
};
use crate::docker::LocalVolume as _;

pub use self::description::Description;

const PREFIX: &str = "skep-kept-";
/// The label that tells people whose data a kept volume holds. No code reads it, because a power
/// cut can lose labels.
const LABEL: &str = "skep.kept-of";
/// The maximum number of entries in a report or an answer. Older data is listed once newer data is
/// gone.
const LISTED_MAX: usize = 1_000;

/// One kept volume.
#[derive(Clone)]
pub struct Kept {
    /// The name in the engine.
    pub name: String,
    pub folder: PathBuf,
    /// `None` if it is empty, or is the leftover of an interrupted command.
    pub description: Option<Description>,
}

impl Kept {
    fn is_of(&self, volume: &str) -> bool {
        self.description.as_ref().is_some_and(|description| description.volume == volume)
    }

    /// Returns the description of the kept data, unless it has expired and is due to be deleted.
    fn current(&self, now_millis: i64) -> Option<&Description> {
        self.description.as_ref().filter(|description| !description.has_expired(now_millis))
    }
}

/// A kept volume that only the owner of this value may change or delete.
pub struct Held {
    pub kept: Kept,
    _lease: Lease,
}

struct Lease {
    name: String,
    state: Arc<Mutex<State>>,
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.state.lock().leased.remove(&self.name);
    }
}

#[derive(Default)]
struct State {
    /// The names of the held volumes.
    leased: HashSet<String>,
    /// The measured size of each piece of kept data, by its ID.
    sizes: HashMap<String, Size>,
    /// When each volume was first seen as expired, by its name.
    expired_since: HashMap<String, Instant>,
    /// The engine's folder for volumes, while it has kept ones.
    disk: Option<PathBuf>,
}

/// The kept volumes of this node. Cheap to clone.
#[derive(Clone)]
pub struct KeptVolumes {
    docker: Engine,
    state: Arc<Mutex<State>>,
    /// Keeps two callers from each deleting data for the same lack of room.
    making_room: Arc<tokio::sync::Mutex<()>>,
    /// Notified while there are kept volumes.
    has_data: Arc<tokio::sync::Notify>,
}

impl KeptVolumes {
    pub fn new(docker: Engine) -> KeptVolumes {
        let (state, making_room, has_data) = Default::default();
        KeptVolumes { docker, state, making_room, has_data }
    }

    /// Lists all kept volumes: the leftovers first, and then the others from the oldest on.
    pub async fn list(&self) -> Result<Vec<Kept>, Status> {
        let volumes = self.docker.volumes(&Value::Null).await?;
        self.among(&volumes).await
    }

    /// Returns the kept volumes among `volumes`: first the leftovers, and then the oldest. A volume
    /// whose record is unreadable is left out.
    pub async fn among(&self, volumes: &[Volume]) -> Result<Vec<Kept>, Status> {
        let mut named = Vec::new();
        for volume in volumes.iter().filter(|volume| is_generated_name(PREFIX, &volume.name)) {
            named.extend(volume.folder().map(|folder| (volume.name.clone(), folder.to_owned())));
        }
        let read = |(name, folder): (String, PathBuf)| {
            Some(Kept { description: folders::read(&folder).ok()?, name, folder })
        };
        let mut all =
            blocking(move || Ok(Vec::from_iter(named.into_iter().filter_map(read)))).await?;
        all.sort_by_key(|kept| kept.description.as_ref().map(|found| found.kept_at_millis));
        let ids: HashSet<&String> =
            all.iter().filter_map(|kept| Some(&kept.description.as_ref()?.id)).collect();
        let mut state = self.state.lock();
        state.sizes.retain(|id, _| ids.contains(id));
        state.expired_since.retain(|name, _| all.iter().any(|kept| kept.name == *name));
        state.disk = all.first().and_then(|kept| kept.folder.ancestors().nth(2)).map(PathBuf::from);
        if state.disk.is_some() {
            self.has_data.notify_one();
        }
        Ok(all)
    }

    /// Lists the kept data that has not expired, newest first, for one volume or for all.
    pub fn messages(&self, all: &[Kept], volume: Option<&str>) -> Vec<KeptData> {
        let (state, now) = (self.state.lock(), now_millis());
        let chosen = all.iter().rev().filter(|kept| volume.is_none_or(|name| kept.is_of(name)));
        let messages = chosen.filter_map(|kept| {
            let description = kept.current(now)?;
            let size = state.sizes.get(&description.id);
            Some(description.to_message(&kept.name, size.map(|size| size.bytes)))
        });
        messages.take(LISTED_MAX).collect()
    }

    /// Measures the data that is new, and returns the room that a transfer can get by deleting.
    pub async fn measure(&self, all: &[Kept]) -> Size {
        let mut total = Size::default();
        for kept in all {
            let Some(Description { id, .. }) = &kept.description else { continue };
            let (known, folder) = (self.state.lock().sizes.get(id).copied(), kept.folder.clone());
            let Ok(size) = blocking(move || known.map_or_else(|| measure(&folder), Ok)).await
            else {
                continue;
            };
            let mut state = self.state.lock();
            state.sizes.insert(id.clone(), size);
            if !state.leased.contains(&kept.name) {
                total.bytes = total.bytes.saturating_add(size.bytes);
                total.files = total.files.saturating_add(size.files);
            }
        }
        total
    }

    /// Creates an empty kept volume for the data of this volume.
    pub async fn create(&self, volume: &str) -> Result<Held, Status> {
        let name = generate_name(PREFIX);
        let lease = self.lease(&name).ok_or_else(|| busy(&name))?;
        let labels = [(LABEL.to_owned(), volume.to_owned())].into();
        let folder = self.docker.create_volume(&name, &labels).await?.folder()?.to_owned();
        Ok(Held { kept: Kept { name, folder, description: None }, _lease: lease })
    }

    /// Holds the data with this ID for a restore.
    pub async fn hold_for_restore(&self, volume: &str, id: &str) -> Result<Held, Status> {
        let is_meant = |kept: &Kept| {
            kept.is_of(volume) && kept.description.as_ref().is_some_and(|found| found.id == id)
        };
        let Some(kept) = self.list().await?.into_iter().find(is_meant) else {
            return Err(Status::not_found(format!("it has no kept data {id} of volume {volume}")));
        };
        self.hold(kept).await
    }

    /// Moves the data out of a volume that is about to be removed. Nothing is kept of an empty
    /// volume, or on a full disk, where it would be deleted at once.
    pub async fn take_from(&self, volume: &Volume) -> Result<Option<Held>, Status> {
        let (present, description) = (volume.folder()?.to_owned(), Description::of(volume, None));
        let folder = present.clone();
        if blocking(move || Ok(folders::is_empty(&folder)? || is_full(&folder)?)).await? {
            return Ok(None);
        }
        let mut held = self.create(&volume.name).await?;
        blocking(move || {
            folders::announce(&held.kept.folder, None, description.clone())?;
            folders::move_to_empty(&present, &held.kept.folder)?;
            folders::sync(&held.kept.folder)?;
            held.kept.description = Some(description);
            Ok(Some(held))
        })
        .await
    }

    /// Fails if the volume is held, or has changed since it was listed.
    async fn hold(&self, kept: Kept) -> Result<Held, Status> {
        let lease = self.lease(&kept.name).ok_or_else(|| busy(&kept.name))?;
        let folder = kept.folder.clone();
        if blocking(move || folders::read(&folder)).await? != kept.description {
            return Err(busy(&kept.name));
        }
        Ok(Held { kept, _lease: lease })
    }

    fn lease(&self, name: &str) -> Option<Lease> {
        let is_free = self.state.lock().leased.insert(name.to_owned());
        is_free.then(|| Lease { name: name.to_owned(), state: self.state.clone() })
    }
}

fn busy(name: &str) -> Status {
    Status::failed_precondition(format!(
        "the kept data in {name} is being restored or deleted; try again later"
    ))
}
