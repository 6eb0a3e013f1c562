//! Nodes of the tree.

use std::{path::PathBuf, sync::Arc};

use indexmap::IndexMap;

/// A file that was read.
#[derive(Debug, PartialEq, Eq)]
pub struct File {
    /// The path as the user gave it.
    pub name: String,
    /// The base of relative paths in the file.
    pub folder: PathBuf,
}

/// The file and line of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceLocation {
    pub file: Arc<File>,
    /// The line, counted from 1. A value has the line of its key.
    pub line: usize,
}

#[derive(Clone, Debug)]
pub struct Node {
    pub location: SourceLocation,
    pub tag: Tag,
    pub value: Value,
}

/// How a node is merged with the one of an earlier file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tag {
    #[default]
    Merge,
    /// `!reset` removes the earlier file's node.
    Reset,
    /// `!override` replaces the earlier file's node as a whole.
    Replace,
}

#[derive(Clone, Debug)]
pub enum Value {
    Null,
    Text(Text),
    List(Vec<Node>),
    Map(Map),
}

/// A mapping, in file order.
pub type Map = IndexMap<String, Node>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Text {
    pub text: String,
    /// Whether it is unquoted, and so may be a number or a boolean.
    pub plain: bool,
}

impl Node {
    pub fn new(location: SourceLocation, value: Value) -> Node {
        Node { location, tag: Tag::Merge, value }
    }

    /// A string that is never read as a number or a boolean.
    pub fn text(location: SourceLocation, text: impl Into<String>) -> Node {
        Node::new(location, Value::Text(Text { text: text.into(), plain: false }))
    }

    pub fn as_text(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) => Some(&text.text),
            _ => None,
        }
    }

    pub fn as_map(&self) -> Option<&Map> {
        match &self.value {
            Value::Map(map) => Some(map),
            _ => None,
        }
    }

    pub fn as_map_mut(&mut self) -> Option<&mut Map> {
        match &mut self.value {
            Value::Map(map) => Some(map),
            _ => None,
        }
    }

    /// Returns the value under `key`, if this node is a mapping.
    pub fn get(&self, key: &str) -> Option<&Node> {
        self.as_map()?.get(key)
    }

    /// Whether any text in the node or below it contains this one.
    pub fn has_text(&self, text: &str) -> bool {
        match &self.value {
            Value::List(items) => items.iter().any(|item| item.has_text(text)),
            Value::Map(map) => map.values().any(|item| item.has_text(text)),
            _ => self.as_text().is_some_and(|whole| whole.contains(text)),
        }
    }

    pub fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    /// Estimates the memory that a copy of this node needs, in bytes.
    pub fn size(&self) -> usize {
        size_of::<Node>()
            + match &self.value {
                Value::Null => 0,
                Value::Text(text) => text.text.len(),
                Value::List(items) => items.iter().map(Node::size).sum(),
                Value::Map(map) => map
                    .iter()
                    .map(|(key, node)| size_of::<String>() + key.len() + node.size())
                    .sum(),
            }
    }

    /// Returns how deeply lists and mappings are nested in this node.
    pub fn depth(&self) -> usize {
        match &self.value {
            Value::Null | Value::Text(_) => 0,
            Value::List(items) => 1 + items.iter().map(Node::depth).max().unwrap_or(0),
            Value::Map(map) => 1 + map.values().map(Node::depth).max().unwrap_or(0),
        }
    }

    /// Returns the name of the node's type, for error messages.
    pub fn kind(&self) -> &'static str {
        match self.value {
            Value::Null => "null",
            Value::Text(_) => "a string",
            Value::List(_) => "a list",
            Value::Map(_) => "a mapping",
        }
    }
}
