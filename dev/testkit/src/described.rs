//! Represents objects as lines of `path = value`, to compare them field by field between swarms,
//! managers or times.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Debug},
};

use serde_json::Value;

/// Values by path. Unset fields have a line too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Described(BTreeMap<String, String>);

impl Described {
    /// Adds all fields of a protobuf message.
    pub fn add(&mut self, path: &str, object: &impl Debug) {
        // The debug format prints each field on its own line, with brackets around nested values.
        let text = format!("{object:#?}");
        let mut open = vec![Open { path: path.to_owned(), elements: 0 }];
        for line in text.lines().map(str::trim) {
            let line = line.strip_suffix(',').unwrap_or(line);
            let parent = open.last_mut().expect("brackets are balanced");
            if matches!(line, "}" | "]" | ")") {
                open.pop();
                continue;
            }
            let opens = line.ends_with(['{', '[', '(']);
            let (name, value) = match name_and_value(line) {
                Some((name, value)) => (format!("{}.{name}", parent.path), value),
                // An optional value contains one element, and so does the object itself.
                None if parent.elements == NAMELESS => (parent.path.clone(), line),
                None if open.len() == 1 => (path.to_owned(), line),
                None => {
                    let parent = open.last_mut().expect("brackets are balanced");
                    parent.elements += 1;
                    (format!("{}[{}]", parent.path, parent.elements - 1), line)
                }
            };
            if opens {
                let elements = if value.ends_with("Some(") { NAMELESS } else { 0 };
                open.push(Open { path: name, elements });
            } else {
                self.0.insert(name, value.to_owned());
            }
        }
    }

    /// Adds the JSON output of an engine.
    pub fn add_json(&mut self, path: &str, value: &Value) {
        match value {
            Value::Object(fields) if !fields.is_empty() => {
                for (name, value) in fields {
                    self.add_json(&format!("{path}.{name}"), value);
                }
            }
            Value::Array(elements) if !elements.is_empty() => {
                for (place, value) in elements.iter().enumerate() {
                    self.add_json(&format!("{path}[{place}]"), value);
                }
            }
            value => self.add_line(path, value),
        }
    }

    /// Adds one line.
    pub fn add_line(&mut self, path: &str, value: impl fmt::Display) {
        self.0.insert(path.to_owned(), value.to_string());
    }

    /// Returns whether any field has this string as its value.
    pub fn has_text(&self, text: &str) -> bool {
        let text = format!("{text:?}");
        self.0.values().any(|value| *value == text)
    }

    /// Removes fields with these names, and everything in them.
    pub fn without(mut self, fields: &[&str]) -> Described {
        let is_left_out = |part: &str| fields.contains(&part.split('[').next().unwrap_or(part));
        self.0.retain(|path, _| !path.split('.').any(is_left_out));
        self
    }

    /// Removes the fields that `other` lacks.
    pub fn within(mut self, other: &Described) -> Described {
        self.0.retain(|path, _| other.0.contains_key(path));
        self
    }

    /// Removes empty fields, which some peers send and others leave out.
    pub fn without_empty(mut self) -> Described {
        let empty = ["None", "[]", "{}", "0", "false", "\"\"", "b\"\""];
        self.0.retain(|_, value| !empty.contains(&value.as_str()));
        self
    }

    /// Replaces values that differ between any two swarms, such as object IDs, by names.
    pub fn renamed(self, names: &BTreeMap<String, String>) -> Described {
        let rename = |text: String| {
            names.iter().fold(text, |text, (id, name)| text.replace(id.as_str(), name))
        };
        let lines = self.0.into_iter();
        Described(lines.map(|(path, value)| (rename(path), rename(value))).collect())
    }
}

/// An open bracket: an object, a list, a map or an optional value.
struct Open {
    path: String,
    /// Number of unnamed elements so far.
    elements: usize,
}

/// Marks an optional value, whose content has the same path.
const NAMELESS: usize = usize::MAX;

/// `name: value`; keys of maps are quoted.
fn name_and_value(line: &str) -> Option<(&str, &str)> {
    if line.starts_with('"') {
        let (name, value) = line.split_once("\": ")?;
        return Some((name.strip_prefix('"')?, value));
    }
    let (name, value) = line.split_once(": ")?;
    let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '#');
    is_name.then_some((name, value))
}

/// An intended difference.
pub struct Allowed {
    /// Part of the path.
    pub path: &'static str,
    /// The reason for the difference.
    pub reason: &'static str,
}

/// The differences, except for the allowed ones: each path with the value in `first` and in
/// `second`.
pub fn differences(first: &Described, second: &Described, allowed: &[Allowed]) -> Vec<String> {
    let paths: BTreeSet<&String> = first.0.keys().chain(second.0.keys()).collect();
    let is_allowed = |path: &str| allowed.iter().any(|allowed| path.contains(allowed.path));
    let differ = paths.into_iter().filter(|path| first.0.get(*path) != second.0.get(*path));
    let shown = |side: &Described, path: &str| {
        side.0.get(path).cloned().unwrap_or("(no such field)".into())
    };
    differ
        .filter(|path| !is_allowed(path))
        .map(|path| format!("{path}\n    - {}\n    + {}", shown(first, path), shown(second, path)))
        .collect()
}

/// Allowed differences that no longer exist.
pub fn unused(stock: &Described, ours: &Described, allowed: &[Allowed]) -> Vec<String> {
    let differs = |path: &str| {
        let paths = stock.0.keys().chain(ours.0.keys());
        paths.filter(|p| p.contains(path)).any(|p| stock.0.get(p) != ours.0.get(p))
    };
    let unused = allowed.iter().filter(|allowed| !differs(allowed.path));
    unused.map(|allowed| format!("{}: {}", allowed.path, allowed.reason)).collect()
}

#[test]
fn objects_are_represented_field_by_field() {
    use skep_proto::swarmkit::{Driver, IpamConfig, IpamOptions, Network};
    let options = [("a.b".to_owned(), "c: d".to_owned())].into();
    let network = Network {
        id: "n".into(),
        driver_state: Some(Driver { name: "overlay".into(), options }),
        ipam: Some(IpamOptions {
            driver: None,
            configs: vec![IpamConfig { subnet: "10.0.0.0/24".into(), ..Default::default() }],
        }),
        ..Default::default()
    };
    let mut described = Described::default();
    described.add("net", &network);
    let line = |path: &str| described.0.get(path).map(String::as_str);
    assert_eq!(line("net.id"), Some("\"n\""));
    assert_eq!(line("net.spec"), Some("None"));
    assert_eq!(line("net.driver_state.name"), Some("\"overlay\""));
    assert_eq!(line("net.driver_state.options.a.b"), Some("\"c: d\""));
    assert_eq!(line("net.ipam.driver"), Some("None"));
    assert_eq!(line("net.ipam.configs[0].subnet"), Some("\"10.0.0.0/24\""));
    let kept = described.clone().without(&["ipam", "options"]);
    assert!(kept.has_text("n") && !kept.has_text("10.0.0.0/24") && !kept.has_text("c: d"));
    assert_eq!(described.clone().without_empty().0.get("net.spec"), None);
    let other = described.clone().renamed(&[("10.0.0".to_owned(), "x".to_owned())].into());
    let differences = differences(&described, &other, &[]);
    assert_eq!(differences.len(), 1, "{differences:?}");
    assert!(differences[0].starts_with("net.ipam.configs[0].subnet\n"), "{differences:?}");
}
