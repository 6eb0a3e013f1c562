//! The objects in a backup.

use std::collections::BTreeMap;

use prost::Message as _;
use skep_proto::{
    skep::BackupFacts,
    swarmkit::{Snapshot, StoreSnapshot},
};

use crate::BackupError;

/// Number of objects by kind, without kinds that have none.
pub fn objects_by_kind(objects: &StoreSnapshot) -> BTreeMap<String, u64> {
    let counts = [
        ("cluster", objects.clusters.len()),
        ("config", objects.configs.len()),
        ("extension", objects.extensions.len()),
        ("network", objects.networks.len()),
        ("node", objects.nodes.len()),
        ("resource", objects.resources.len()),
        ("secret", objects.secrets.len()),
        ("service", objects.services.len()),
        ("task", objects.tasks.len()),
        ("volume", objects.volumes.len()),
    ];
    let some = counts.into_iter().filter(|(_, count)| *count > 0);
    some.map(|(kind, count)| (kind.to_owned(), count as u64)).collect()
}

/// Decodes the content, and compares it with the facts.
///
/// # Errors
/// The content makes no sense, or lacks objects.
pub fn decode(facts: &BackupFacts, content: &[u8]) -> Result<StoreSnapshot, BackupError> {
    let snapshot = Snapshot::decode(content).map_err(|error| {
        BackupError::Content(format!("{error}; a newer version may have written it"))
    })?;
    let objects = snapshot.store.unwrap_or_default();
    let found = objects_by_kind(&objects);
    if found != facts.objects {
        let text = format!("it has {found:?} and should have {:?}", facts.objects);
        return Err(BackupError::Content(text));
    }
    if objects.clusters.len() != 1 {
        return Err(BackupError::Content("it has no cluster".to_owned()));
    }
    Ok(objects)
}
