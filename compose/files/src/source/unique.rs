//! Lists in which an entry replaces an earlier one with the same key, such as a port that two files
//! publish.

use std::{collections::HashMap, path::Path};

use super::cleaned;
use crate::{
    forms::{port, volume},
    tree::{Node, Value},
};

/// The fields of a service with such lists.
const FIELDS: [&str; 14] = [
    "cap_add",
    "cap_drop",
    "configs",
    "dns",
    "dns_opt",
    "dns_search",
    "env_file",
    "expose",
    "group_add",
    "ports",
    "profiles",
    "secrets",
    "tmpfs",
    "volumes",
];

/// Removes entries of a service that later ones replace.
pub fn remove_replaced(service: &mut Node) {
    let Some(fields) = service.as_map_mut() else { return };
    for field in FIELDS {
        if let Some(Node { value: Value::List(items), .. }) = fields.get_mut(field) {
            keep_last(field, items);
        }
    }
}

fn keep_last(field: &str, items: &mut Vec<Node>) {
    let mut indexes: HashMap<String, usize> = HashMap::new();
    let mut kept: Vec<Node> = Vec::with_capacity(items.len());
    for item in items.drain(..) {
        match key(field, &item) {
            Some(key) => match indexes.get(&key) {
                Some(index) => kept[*index] = item,
                None => {
                    indexes.insert(key, kept.len());
                    kept.push(item);
                }
            },
            None => kept.push(item),
        }
    }
    *items = kept;
}

fn key(field: &str, item: &Node) -> Option<String> {
    let text = |key: &str| item.get(key).and_then(Node::as_text);
    let key = match field {
        "ports" => return Some(port::identity(item)),
        "volumes" => return Some(cleaned_target("/", volume::target(item)?)),
        "env_file" => item.as_text().or(text("path")),
        "configs" | "secrets" => {
            let folder = if field == "secrets" { "/run/secrets" } else { "/" };
            let target = item.as_text().or(text("target")).or(text("source"))?;
            return Some(cleaned_target(folder, target));
        }
        _ => item.as_text(),
    };
    key.map(str::to_owned)
}

fn cleaned_target(folder: &str, target: &str) -> String {
    cleaned(&Path::new(folder).join(target)).display().to_string()
}
