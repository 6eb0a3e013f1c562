//! Events of the pins of volumes, and of the operations on them. Their ID names the volumes.

use std::collections::BTreeMap;

use skep_proto::{
    skep::{VolumeOperation, VolumePin},
    swarmkit::{WatchActionKind, watch_message::Event},
};
use skep_records::decode;

use super::{ObjectEvent, records::resource};

pub const PIN: &str = "volume-pin";
pub const OPERATION: &str = "volume-operation";

/// Converts a change of a pin or of a volume operation to an event. Changes of locks and progress
/// give none.
pub fn event(event: &Event) -> Option<ObjectEvent> {
    let new = resource(event.object.as_ref())?;
    let is_removal = event.action() == WatchActionKind::WatchActionRemove;
    let at = new.meta.and_then(|meta| meta.updated_at).filter(|_| !is_removal);

    if let Ok(pin) = decode::<VolumePin>(new) {
        let attributes = attributes([("node", &pin.hostname), ("service", &pin.service_name)]);
        let action = if is_removal { "remove" } else { "create" };
        let is_update = event.action() == WatchActionKind::WatchActionUpdate;
        return (!is_update).then_some(ObjectEvent {
            kind: PIN,
            action,
            id: pin.name,
            attributes,
            at,
        });
    }

    let new = decode::<VolumeOperation>(new).ok().filter(|_| !is_removal)?;
    let old =
        resource(event.old_object.as_ref()).and_then(|old| decode::<VolumeOperation>(old).ok());
    let to = if new.to_node_id == new.node_id { "" } else { &new.to_hostname };
    old.is_none_or(|old| old.phase != new.phase).then(|| ObjectEvent {
        kind: OPERATION,
        action: new.phase().word(),
        id: new.volumes.join(","),
        attributes: attributes([
            ("kind", new.kind().word()),
            ("node", &new.hostname),
            ("to", to),
            ("reason", &new.message),
        ]),
        at,
    })
}

fn attributes<const N: usize>(values: [(&str, &str); N]) -> BTreeMap<String, String> {
    let set = values.into_iter().filter(|(_, value)| !value.is_empty());
    set.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
