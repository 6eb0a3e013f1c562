//! The services that a command names.

use std::collections::BTreeSet;

use crate::{
    Error,
    forms::Entry,
    tree::{Node, Value},
};

/// The fields by which a service needs others.
const NEEDING_FIELDS: [&str; 4] = ["depends_on", "links", "network_mode", "volumes_from"];

/// A part of a project. The other services are left out, like those of an inactive profile.
#[derive(Clone, Default)]
pub struct Selection {
    /// The keys of the selected services. Empty selects the whole project.
    pub services: Vec<String>,
    /// Whether the services that they need are left out too.
    pub without_dependencies: bool,
    /// The keys of services that are left out in any case.
    pub held: Vec<String>,
}

impl Selection {
    /// Returns the keys of the selected services, or `None` if the whole project is selected.
    pub(super) fn keys(&self, tree: &Node) -> Result<Option<BTreeSet<String>>, Error> {
        let root = Entry::root(tree);
        let Some(services) = root.get("services").filter(|_| !self.services.is_empty()) else {
            return Ok(None);
        };
        if let Some(unknown) = self.services.iter().find(|key| services.node.get(key).is_none()) {
            let known = Vec::from_iter(services.entries()?.map(|(key, _)| key)).join(", ");
            let cause = format!("the project has no service {unknown}; it has {known}");
            return Err(Error::in_file("", cause));
        }
        let (mut keys, mut open) = (BTreeSet::new(), self.services.clone());
        while let Some(key) = open.pop() {
            let Some(service) = services.get(&key) else { continue };
            if keys.insert(key) && !self.without_dependencies {
                for field in NEEDING_FIELDS.iter().filter_map(|field| service.get(field)) {
                    open.extend(needed(&field)?);
                }
            }
        }
        Ok(Some(keys))
    }
}

/// Returns the keys of the services that any other service needs.
pub(super) fn needed_by_any(services: &Entry) -> Result<BTreeSet<String>, Error> {
    let mut keys = BTreeSet::new();
    for (_, service) in services.entries()? {
        for field in NEEDING_FIELDS.iter().filter_map(|field| service.get(field)) {
            // A field that is invalid is refused where it is translated.
            keys.extend(needed(&field).unwrap_or_default());
        }
    }
    Ok(keys)
}

fn needed(field: &Entry) -> Result<Vec<String>, Error> {
    if let Value::Map(_) = field.node.value {
        return Ok(field.entries()?.map(|(key, _)| key.to_owned()).collect());
    }
    // Of these fields, only `network_mode` is a text.
    if let Some(mode) = field.node.as_text() {
        return Ok(Vec::from_iter(mode.strip_prefix("service:").map(str::to_owned)));
    }
    let key = |text: &String| text.split(':').next().unwrap_or_default().to_owned();
    Ok(field.texts()?.iter().map(key).collect())
}
