//! Names and labels of the objects of a stack.

use std::collections::{BTreeMap, HashMap};

use crate::{
    Error,
    forms::Entry,
    kept::Trace,
    names,
    source::{FileSystem, Resolved, Variables},
};

/// The label that holds the stack's name on each of its objects.
const NAMESPACE: &str = "com.docker.stack.namespace";

/// The stack whose objects are being built.
pub struct Stack<'s> {
    pub name: &'s str,
    /// Whether the files have the meaning that `docker compose` gives them.
    pub is_compose: bool,
    /// The root of the document that results from merging the files.
    pub root: &'s Entry<'s>,
    pub variables: &'s Variables,
    pub file_system: &'s FileSystem,
    pub trace: &'s Trace,
    /// The environment and file labels of each service, by its name in the file.
    pub resolved: &'s HashMap<String, Resolved>,
}

/// The name of an object in the swarm.
pub struct Name {
    pub name: String,
    /// The stack does not create or remove an external object.
    pub is_external: bool,
}

/// Returns the name of the object that is declared as `key`, if it is external.
pub fn external_name(key: &str, object: &Entry) -> Result<Option<String>, Error> {
    let Some(external) = object.get("external") else { return Ok(None) };
    if external.node.as_map().is_none() && !external.boolean()? {
        return Ok(None);
    }
    let given = object.read("name", Entry::owned)?;
    // An old form: `external: {name: NAME}`.
    let old = external.read("name", Entry::owned)?;
    Ok(Some(given.or(old).unwrap_or_else(|| key.to_owned())))
}

impl Stack<'_> {
    /// Prefixes an object's name with the name of the stack.
    pub fn scoped(&self, name: &str) -> String {
        format!("{}_{name}", self.name)
    }

    /// Returns the swarm name of the service under `key`. Compose allows keys that are not valid
    /// names in a swarm.
    pub fn service_name(&self, key: &str) -> String {
        if self.is_compose { names::dns_label(self.name, key) } else { self.scoped(key) }
    }

    /// Adds the label of the stack.
    pub fn labels(&self, mut labels: BTreeMap<String, String>) -> BTreeMap<String, String> {
        labels.insert(NAMESPACE.into(), self.name.into());
        labels
    }

    /// Reads the labels of an object, and adds the stack's label.
    pub fn labels_of(&self, object: Option<&Entry>) -> Result<BTreeMap<String, String>, Error> {
        let labels = object.and_then(|object| object.get("labels"));
        let labels = labels.map(|labels| labels.labels()).transpose()?;
        Ok(self.labels(labels.unwrap_or_default()))
    }

    /// Resolves the name of the object that is declared as `key` in a section such as `networks`.
    /// The object may have no fields.
    pub fn name_of(&self, key: &str, object: Option<&Entry>) -> Result<Name, Error> {
        if let Some(name) = object.map(|object| external_name(key, object)).transpose()?.flatten() {
            return Ok(Name { name, is_external: true });
        }
        let given = object.map(|object| object.read("name", Entry::owned)).transpose()?.flatten();
        Ok(Name { name: given.unwrap_or_else(|| self.scoped(key)), is_external: false })
    }

    /// Looks up an object that a service refers to in a section such as `secrets`. `None` if it has
    /// no fields.
    pub fn find(&self, section: &str, key: &str, user: &Entry) -> Result<Option<Entry<'_>>, Error> {
        let section_entry = self.root.get(section);
        match section_entry.as_ref().and_then(|entry| entry.node.get(key)) {
            Some(_) => Ok(section_entry.and_then(|entry| entry.get(key))),
            None => {
                Err(user.refuse(format_args!("'{key}' is not declared: add it under '{section}'")))
            }
        }
    }
}
