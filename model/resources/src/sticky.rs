//! The nodes of sticky slots.

use skep_objects::names;
use skep_proto::{ids::NodeId, skep::StickySlot, swarmkit::Node};
use skep_store::{Tables, Tx};

use crate::{ReadError, RecordError, Typed, save};

impl Typed for StickySlot {
    const KIND: &'static str = "skep.sticky-slot";
    const MESSAGE: &'static str = "skep.v1.StickySlot";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        key(&self.service_name, self.slot)
    }
}

/// The key of a slot. Names of services are unique without case.
pub fn key(service_name: &str, slot: u64) -> Vec<String> {
    vec![service_name.to_lowercase(), slot.to_string()]
}

/// The record of a slot.
pub fn get(
    tables: &Tables,
    service_name: &str,
    slot: u64,
) -> Result<Option<StickySlot>, ReadError> {
    crate::get(tables, &key(service_name, slot))
}

/// The records of a service, by slot.
pub fn list(tables: &Tables, service_name: &str) -> Result<Vec<StickySlot>, ReadError> {
    let mut slots: Vec<StickySlot> =
        crate::list(tables, &[&service_name.to_lowercase()]).collect::<Result<_, _>>()?;
    slots.sort_by_key(|record| record.slot);
    Ok(slots)
}

/// The slots of a service that have a record, readable or not, in ascending order.
pub fn slots(tables: &Tables, service_name: &str) -> Vec<u64> {
    crate::numbers::<StickySlot>(tables, &[&service_name.to_lowercase()])
}

/// Records the node of a slot, or that it has none.
pub fn set(
    tx: &mut Tx,
    service_name: &str,
    slot: u64,
    node: Option<NodeId>,
) -> Result<(), RecordError> {
    let node_id = node.map(|node| node.to_string()).unwrap_or_default();
    if get(tx, service_name, slot)?.is_some_and(|record| record.node_id == node_id) {
        return Ok(());
    }
    let hostname =
        tx.get_text::<Node>(&node_id).map_or("", |node| names::hostname(node)).to_owned();
    save(tx, &StickySlot { service_name: service_name.to_owned(), slot, node_id, hostname })
}
