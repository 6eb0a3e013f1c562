//! The filters of `docker events`, applied to events of the swarm.

use crate::{events::ObjectEvent, server::parameters::Filters};

/// The filters that select by a prefix of the ID or name. As in the stock engine, the type of the
/// event does not matter.
const OBJECT_FILTERS: [&str; 9] =
    ["config", "container", "daemon", "network", "node", "plugin", "secret", "service", "volume"];

/// Whether the event passes all filters. Unknown filters are ignored.
pub fn matches(event: &ObjectEvent, filters: &Filters) -> bool {
    let name = event.attributes.get("name").map_or("", String::as_str);
    let is_object = |prefix: &str| event.id.starts_with(prefix) || name.starts_with(prefix);
    filters.allows("type", |kind| kind == event.kind)
        && filters.allows("scope", |scope| scope == "swarm")
        && filters.allows("event", |action| action == event.action)
        && filters.allows("image", |id| id == event.id)
        && filters.all_labels_in("label", &event.attributes)
        && OBJECT_FILTERS.iter().all(|filter| filters.allows(filter, is_object))
}
