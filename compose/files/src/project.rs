//! An application as its files describe it.

use std::collections::HashMap;

use crate::{
    Error, Note, Objects,
    kept::{Layout, Trace},
    names::dns_label,
    objects,
    source::{FileSystem, Resolved, Variables},
    tree::{Map, Node, to_yaml},
};

/// Merged and checked files.
#[derive(Clone)]
pub struct Project {
    pub(crate) tree: Node,
    /// Whether the files were read as `docker compose` reads them.
    pub(crate) is_compose: bool,
    pub(crate) notes: Vec<Note>,
    pub(crate) relative_binds: Vec<Note>,
    pub(crate) variables: Variables,
    /// The error is kept for [`Project::objects`], because the merged file can be printed without
    /// its env files.
    pub(crate) resolved: Result<HashMap<String, Resolved>, Error>,
    pub(crate) unused_profiles: Vec<String>,
    /// The keys of the services whose profiles are not active.
    pub(crate) inactive_services: Vec<String>,
    /// The definitions of those whose profiles are active, and that only a selection has left out.
    pub(crate) unselected_services: Map,
    /// The keys of the services that others need, whether or not those are active.
    pub(crate) needed_services: std::collections::BTreeSet<String>,
    pub(crate) file_system: FileSystem,
    pub(crate) layout: Layout,
    pub(crate) trace: Trace,
}

impl Project {
    /// Returns the active profiles that no service belongs to.
    pub fn unused_profiles(&self) -> &[String] {
        &self.unused_profiles
    }

    /// Returns the names in the swarm of the services that a profile or a selection leaves out.
    pub fn left_out(&self, stack: &str) -> Vec<String> {
        let mut names =
            Vec::from_iter(self.inactive_services.iter().map(|it| dns_label(stack, it)));
        names.sort();
        names
    }

    /// Returns the top-level `name` of the merged files.
    pub fn name(&self) -> Option<&str> {
        self.tree.get("name")?.as_text()
    }

    /// Returns the warnings, sorted by file and line.
    pub fn notes(&self) -> &[Note] {
        &self.notes
    }

    /// A warning for each bind mount with a relative source. These are not among the notes,
    /// because the mount works on a node that has the same path.
    pub fn relative_binds(&self) -> &[Note] {
        &self.relative_binds
    }

    /// Serializes the merged file. The result works from any folder, because its paths are
    /// absolute.
    pub fn to_yaml(&self) -> String {
        to_yaml(&self.tree)
    }

    /// Builds the swarm objects for the stack of the given name.
    pub fn objects(&self, stack: &str) -> Result<Objects, Error> {
        objects::make(self, stack)
    }
}
