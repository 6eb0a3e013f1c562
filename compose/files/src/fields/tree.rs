//! The known fields as a tree, for validating a file.

use std::{collections::BTreeMap, sync::LazyLock};

use super::{FIELDS, Field};
use crate::{
    Error,
    forms::Entry,
    tree::{Node, Value},
};

/// The wildcard that matches any name.
const ANY: &str = "*";
/// The prefix of extension fields, which are ignored.
const EXTENSION: &str = "x-";

/// A field and its children. A field without children accepts any value.
#[derive(Default)]
pub struct FieldTree {
    fields: BTreeMap<&'static str, FieldTree>,
    pub field: Option<&'static Field>,
}

static ALL: LazyLock<FieldTree> = LazyLock::new(|| {
    let mut all = FieldTree::default();
    for field in FIELDS {
        let mut known = &mut all;
        for name in field.path.split('.') {
            known = known.fields.entry(name).or_default();
        }
        known.field = Some(field);
    }
    all
});

impl FieldTree {
    pub fn all() -> &'static FieldTree {
        &ALL
    }

    /// Returns the child field with this name, or else the wildcard child.
    pub fn get(&self, name: &str) -> Option<&FieldTree> {
        self.fields.get(name).or_else(|| self.fields.get(ANY))
    }

    /// Searches this subtree for a field with this name, and returns its dotted path.
    fn find(&self, name: &str) -> Option<String> {
        if self.fields.contains_key(name) {
            return Some(name.to_owned());
        }
        let deeper = self.fields.iter().filter(|(parent, _)| **parent != ANY);
        let mut found =
            deeper.filter_map(|(parent, known)| Some(format!("{parent}.{}", known.find(name)?)));
        found.next()
    }

    /// Suggests a field with a similar name.
    fn similar(&self, name: &str) -> Option<&'static str> {
        let simple = |name: &str| name.to_ascii_lowercase().replace(['-', ' '], "_");
        let distance = |known: &&&str| strsim::damerau_levenshtein(known, &simple(name));
        let nearest = self.fields.keys().min_by_key(distance)?;
        (distance(&nearest) <= nearest.len() / 4 + 1 && *nearest != ANY).then_some(*nearest)
    }
}

/// Refuses fields that the specification does not have.
pub fn check(tree: &Node) -> Result<(), Error> {
    check_entry(&Entry::root(tree), FieldTree::all())
}

fn check_entry(entry: &Entry, known: &FieldTree) -> Result<(), Error> {
    if known.fields.is_empty() {
        return Ok(());
    }
    match &entry.node.value {
        Value::Null | Value::Text(_) => Ok(()),
        Value::List(_) => entry.items()?.try_for_each(|item| check_entry(&item, known)),
        Value::Map(_) => entry.entries()?.try_for_each(|(name, value)| match known.get(name) {
            Some(known) => check_entry(&value, known),
            None if name.starts_with(EXTENSION) => Ok(()),
            None => Err(value.refuse(unknown(name, &value, known))),
        }),
    }
}

fn unknown(name: &str, value: &Entry, known: &FieldTree) -> String {
    let is_service = ["image", "build"].iter().any(|field| value.node.get(field).is_some());
    if is_service && known.fields.contains_key("services") {
        return "a service outside of 'services': indent it there".into();
    }
    match (known.similar(name), known.find(name)) {
        (_, Some(path)) => format!("unknown field: write {path}"),
        (Some(similar), None) => format!("unknown field: write '{similar}'"),
        (None, None) => "unknown field: remove it, or begin its name with 'x-'".into(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::tree::{File, parse};

    fn checked(text: &str) -> Result<(), Error> {
        let file = Arc::new(File { name: "compose.yaml".into(), folder: "/".into() });
        check(&parse(text, &file, &mut Default::default()).unwrap()[0])
    }

    #[test]
    fn unknown_fields_are_refused_with_the_right_one() {
        for (text, error) in [
            (
                "services:\n  web:\n    Image: a",
                "compose.yaml:3: services.web.Image: unknown field: write 'image'",
            ),
            (
                "services:\n  web:\n    enviroment: {}",
                "compose.yaml:3: services.web.enviroment: unknown field: write 'environment'",
            ),
            (
                "services:\n  web:\n    replicas: 2",
                "compose.yaml:3: services.web.replicas: unknown field: write deploy.replicas",
            ),
            (
                "services:\n  web:\n    ports:\n      - target: 1\n        to: 2",
                "compose.yaml:5: services.web.ports.to: unknown field: remove it, or begin its name with 'x-'",
            ),
            (
                "web:\n  image: a",
                "compose.yaml:1: web: a service outside of 'services': indent it there",
            ),
        ] {
            assert_eq!(checked(text).unwrap_err().to_string(), error);
        }
    }

    #[test]
    fn user_defined_names_are_not_checked() {
        let text = "x-a: 1\nservices:\n  any:\n    x-b: 1\n    environment: {any: 1}\n    ulimits: {any: 1}\n    logging: {driver: any, options: {any: 1}}";
        assert_eq!(checked(text), Ok(()));
    }
}
