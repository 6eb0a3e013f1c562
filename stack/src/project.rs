//! An application as its files describe it.

use crate::{
    Error, Note, Objects, objects,
    source::Variables,
    tree::{Node, to_yaml},
};

/// Merged and checked files.
pub struct Project {
    pub(crate) tree: Node,
    pub(crate) notes: Vec<Note>,
    pub(crate) variables: Variables,
    pub(crate) unused_profiles: Vec<String>,
}

impl Project {
    /// The active profiles that no service has.
    pub fn unused_profiles(&self) -> &[String] {
        &self.unused_profiles
    }

    /// The name that the files give to the application.
    pub fn name(&self) -> Option<&str> {
        self.tree.get("name")?.as_text()
    }

    /// What does not do what it says, in the order of files and lines.
    pub fn notes(&self) -> &[Note] {
        &self.notes
    }

    /// The merged file. It can be read from anywhere, since its paths are absolute.
    pub fn to_yaml(&self) -> String {
        to_yaml(&self.tree)
    }

    /// The objects of a swarm that the application consists of, for a stack of the given name.
    pub fn objects(&self, stack: &str) -> Result<Objects, Error> {
        objects::make(self, stack)
    }
}
