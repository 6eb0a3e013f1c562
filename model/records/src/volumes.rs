//! The records of local data, which `skep-placement` reads and writes, and volume operations.

use skep_objects::names;
use skep_proto::{
    skep::{StickySlot, VolumeCopy, VolumeOperation, VolumePin},
    swarmkit::Node,
};
use skep_store::Tables;

use crate::Typed;

impl Typed for StickySlot {
    const KIND: &'static str = "skep.sticky-slot";
    const MESSAGE: &'static str = "skep.v1.StickySlot";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        slot_key(&self.service_name, self.slot)
    }
}

/// Builds the record key of a slot. Service names are case-insensitive.
pub fn slot_key(service_name: &str, slot: u64) -> Vec<String> {
    vec![service_name.to_lowercase(), slot.to_string()]
}

impl Typed for VolumeCopy {
    const KIND: &'static str = "skep.volume-copy";
    const MESSAGE: &'static str = "skep.v1.VolumeCopy";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.name.clone(), self.node_id.clone()]
    }
}

impl Typed for VolumePin {
    const KIND: &'static str = "skep.volume-pin";
    const MESSAGE: &'static str = "skep.v1.VolumePin";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.name.clone(), self.node_id.clone()]
    }
}

impl Typed for VolumeOperation {
    const KIND: &'static str = "skep.volume-operation";
    const MESSAGE: &'static str = "skep.v1.VolumeOperation";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.number.to_string()]
    }
}

/// Returns the readable volume operations, the oldest first.
pub fn operations(tables: &Tables) -> Vec<VolumeOperation> {
    crate::runs::all(tables)
}

/// Finds the unfinished operation on a volume. Of two, the older one waits for the newer one's run.
pub fn active_operation(tables: &Tables, name: &str) -> Option<VolumeOperation> {
    operations(tables).into_iter().rfind(|one| !one.has_ended() && one.concerns(name))
}

/// Returns the host name of a node, or its ID if the node was removed.
pub fn hostname<'t>(tables: &'t Tables, node_id: &'t str) -> &'t str {
    tables.get_text::<Node>(node_id).map_or(node_id, |node| names::hostname(node))
}
