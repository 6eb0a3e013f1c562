//! Changes a tree. New nodes have the location of the value that they stand for.

use crate::{
    forms::Entry,
    tree::{Map, Node, Value},
};

pub fn text(origin: &Entry, text: impl Into<String>) -> Node {
    Node::text(origin.location().clone(), text)
}

pub fn list(origin: &Entry, items: impl IntoIterator<Item = Node>) -> Node {
    Node::new(origin.location().clone(), Value::List(Vec::from_iter(items)))
}

pub fn get_mut<'n>(node: &'n mut Node, path: &[&str]) -> Option<&'n mut Node> {
    path.iter().try_fold(node, |node, key| node.as_map_mut()?.get_mut(*key))
}

/// Sets a value, and makes the mappings above it. If one of them is something else, it stays, and
/// is reported when it is read.
pub fn set(node: &mut Node, path: &[&str], value: Node) {
    let Some((key, rest)) = path.split_first() else {
        *node = value;
        return;
    };
    if node.is_null() {
        node.value = Value::Map(Map::new());
    }
    if let Some(map) = node.as_map_mut() {
        let empty = || Node::new(value.location.clone(), Value::Null);
        let child = map.entry((*key).to_owned()).or_insert_with(empty);
        set(child, rest, value);
    }
}

pub fn remove(node: &mut Node, path: &[&str]) {
    if let Some((key, parents)) = path.split_last()
        && let Some(map) = get_mut(node, parents).and_then(Node::as_map_mut)
    {
        map.shift_remove(*key);
    }
}
