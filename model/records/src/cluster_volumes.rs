//! Skep's record of a cluster volume, which is stored beside SwarmKit's object.

use skep_proto::skep::ClusterVolumeRecord;
use skep_store::{Tables, Tx};

use crate::{ReadError, RecordError, Typed};

impl Typed for ClusterVolumeRecord {
    const KIND: &'static str = "skep.cluster-volume";
    const MESSAGE: &'static str = "skep.v1.ClusterVolumeRecord";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.volume_id.clone()]
    }
}

/// Reads the record of a cluster volume, or returns an empty one if none is stored.
pub fn get(tables: &Tables, volume_id: &str) -> Result<ClusterVolumeRecord, ReadError> {
    let empty = || ClusterVolumeRecord { volume_id: volume_id.to_owned(), ..Default::default() };
    Ok(crate::get(tables, &[volume_id])?.unwrap_or_else(empty))
}

/// Changes the record of a volume, and stores it if it differs.
pub fn modify(
    tx: &mut Tx,
    volume_id: &str,
    change: impl FnOnce(&mut ClusterVolumeRecord),
) -> Result<(), RecordError> {
    let old = get(tx, volume_id)?;
    let mut new = old.clone();
    change(&mut new);
    if new == old { Ok(()) } else { crate::save(tx, &new) }
}
