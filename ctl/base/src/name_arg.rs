//! Marks the arguments that take the name of an object, and finds the name in their text.

use clap::builder::ArgExt;

/// A kind of object that has names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Config,
    Network,
    Node,
    Secret,
    Service,
    /// Stacks have no objects of their own: a label of their services names them.
    Stack,
    /// Tasks have no names of their own and are found by id.
    Task,
    ServiceOrTask,
}

impl Kind {
    /// Returns the kind of object that a command group such as `skep service` manages.
    pub fn of_group(command: &str) -> Option<Kind> {
        Some(match command {
            "config" => Kind::Config,
            "network" => Kind::Network,
            "node" => Kind::Node,
            "secret" => Kind::Secret,
            "service" => Kind::Service,
            "stack" => Kind::Stack,
            "task" => Kind::Task,
            _ => return None,
        })
    }
}

/// Marks an argument whose value names an object: `#[arg(add = NameArg::NODE)]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NameArg {
    kind: Option<Kind>,
    /// Keys that a name can follow in a text such as `source=key,target=k`.
    keys: &'static [&'static str],
    /// The text that completion appends to the name.
    end: &'static str,
}

impl ArgExt for NameArg {}

impl NameArg {
    /// Objects of the kind that the group of commands manages.
    pub const OF_GROUP: NameArg = NameArg { kind: None, keys: &[], end: "" };
    pub const NODE: NameArg = NameArg { kind: Some(Kind::Node), ..NameArg::OF_GROUP };
    pub const SERVICE: NameArg = NameArg { kind: Some(Kind::Service), ..NameArg::OF_GROUP };
    pub const SERVICE_OR_TASK: NameArg =
        NameArg { kind: Some(Kind::ServiceOrTask), ..NameArg::OF_GROUP };
    /// An argument of the form `SERVICE=REPLICAS`.
    pub const SERVICE_TO_SCALE: NameArg =
        NameArg { kind: Some(Kind::Service), end: "=", ..NameArg::OF_GROUP };
    /// An argument that names a network, as `NAME` or `name=NAME,…`.
    pub const NETWORK: NameArg =
        NameArg { kind: Some(Kind::Network), keys: &["name="], ..NameArg::OF_GROUP };
    /// An argument that names a secret, as `NAME` or `source=NAME,…`.
    pub const SECRET: NameArg =
        NameArg { kind: Some(Kind::Secret), keys: SOURCE, ..NameArg::OF_GROUP };
    /// An argument that names a config, as `NAME` or `source=NAME,…`.
    pub const CONFIG: NameArg =
        NameArg { kind: Some(Kind::Config), keys: SOURCE, ..NameArg::OF_GROUP };

    /// Returns the kind of object to complete: the argument's own kind, or else that of the command
    /// group.
    pub fn kind(&self, group: Option<Kind>) -> Option<Kind> {
        self.kind.or(group)
    }

    /// Splits a partly typed value into the text before the name and the start of the name. Returns
    /// `None` if the value does not end in a name.
    pub fn split<'t>(&self, typed: &'t str) -> Option<(&'t str, &'t str)> {
        let field = typed.rfind(',').map_or(0, |comma| comma + 1);
        let key = self.keys.iter().find(|key| typed[field..].starts_with(**key));
        match key {
            Some(key) => Some(typed.split_at(field + key.len())),
            None => (!typed.contains([',', '='])).then_some(("", typed)),
        }
    }

    /// Returns the suffix that completion appends to the name.
    pub fn end(&self) -> &'static str {
        self.end
    }
}

const SOURCE: &[&str] = &["source=", "src="];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_found_in_short_and_long_texts() {
        for (names, typed, expected) in [
            (NameArg::SECRET, "", Some(("", ""))),
            (NameArg::SECRET, "ke", Some(("", "ke"))),
            (NameArg::SECRET, "source=ke", Some(("source=", "ke"))),
            (NameArg::SECRET, "target=k,src=ke", Some(("target=k,src=", "ke"))),
            (NameArg::SECRET, "source=key,tar", None),
            (NameArg::SECRET, "target=k", None),
            (NameArg::NETWORK, "name=ba", Some(("name=", "ba"))),
            (NameArg::SERVICE_TO_SCALE, "we", Some(("", "we"))),
            (NameArg::SERVICE_TO_SCALE, "web=", None),
        ] {
            assert_eq!(names.split(typed), expected, "{typed}");
        }
    }
}
