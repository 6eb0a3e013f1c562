//! `skep volume unpin` for a member of a group: its slots may take other members, and other slots
//! may take it.

use skep_objects::{
    names,
    task::is_wanted,
    volumes::{
        cluster_volumes::{self, users},
        must_stop,
        volume_groups::{self, is_kept_for, owners},
    },
};
use skep_proto::{
    skep::{UnpinVolumeRequest, VolumeChange},
    swarmkit::Volume,
};
use skep_store::{By, StoreError, Tables, Tx};

/// Why a member was not released.
#[derive(Debug, thiserror::Error)]
pub enum FreeError {
    #[error("it is not kept for any slot")]
    NotKept,
    #[error("{0} uses it, and would keep it again; drain the volume, or scale the service down")]
    InUse(String),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Finds the cluster volume with this name, if a slot keeps it.
pub fn kept_volume<'t>(tables: &'t Tables, name: &str) -> Option<&'t Volume> {
    let volume: &Volume = tables.find_one::<Volume>(By::Name(name.to_owned()))?;
    (cluster_volumes::name(volume) == name && owners(volume).next().is_some()).then_some(volume)
}

/// Frees a member from its slots. The reply names them in place of a host.
pub fn release(tx: &mut Tx, request: &UnpinVolumeRequest) -> Result<VolumeChange, FreeError> {
    let mut volume = kept_volume(tx, &request.name).ok_or(FreeError::NotKept)?.clone();
    let running = users(tx, &volume)
        .find(|task| is_wanted(task) && !must_stop(task) && is_kept_for(&volume, task))
        .map(|task| names::task(task));
    if let Some(task) = running {
        return Err(FreeError::InUse(task));
    }
    let slots = Vec::from_iter(owners(&volume)).join(", ");
    if !request.dry_run {
        volume_groups::release(&mut volume);
        tx.update(volume)?;
    }
    let warning = format!(
        "{slots} may then start with another member of the group, and another slot may get the \
         data of {}",
        request.name
    );
    Ok(VolumeChange { hostname: slots, warnings: vec![warning], ..Default::default() })
}
