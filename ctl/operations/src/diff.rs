//! Compares two specs field by field, with the field names of an inspected service.

use std::collections::{BTreeMap, HashMap};

use serde_json::Value;
use skep_ctl_base::errors::one_line;

/// The line for differences that the managers do not show to this user.
pub const HIDDEN_CHANGES: &str =
    "~ (hidden): changes of variables, commands or options, which only deployers see";

/// One field that differs.
#[derive(Debug, PartialEq, Eq)]
pub enum Difference {
    /// The field was unset, and now has a value.
    Added { field: String, new: String },
    /// The field had a value, and is now unset.
    Removed { field: String, old: String },
    /// The field has a different value now.
    Changed { field: String, old: String, new: String },
}

impl Difference {
    /// Returns the path of the field that differs.
    pub fn field(&self) -> &str {
        let (Difference::Added { field, .. }
        | Difference::Removed { field, .. }
        | Difference::Changed { field, .. }) = self;
        field
    }

    /// A line: `+ field: new`, `- field: old` or `~ field: old -> new`.
    pub fn line(&self) -> String {
        match self {
            Difference::Added { field, new } => format!("+ {field}: {}", one_line(new)),
            Difference::Removed { field, old } => format!("- {field}: {}", one_line(old)),
            Difference::Changed { field, old, new } => {
                format!("~ {field}: {} -> {}", one_line(old), one_line(new))
            }
        }
    }
}

/// Lists the differences between two JSON objects, ordered by field. List elements are compared as
/// wholes, regardless of their position.
pub fn differences(old: &Value, new: &Value) -> Vec<Difference> {
    let (mut before, mut after) = (BTreeMap::new(), BTreeMap::new());
    fields(String::new(), old, &mut before);
    fields(String::new(), new, &mut after);
    let mut found = Vec::new();
    for (field, olds) in &before {
        let news = after.get(field).map(Vec::as_slice).unwrap_or_default();
        let gone = without(olds, news);
        let come = without(news, olds);
        match (gone.as_slice(), come.as_slice()) {
            ([old], [new]) => found.push(Difference::Changed {
                field: field.clone(),
                old: old.clone(),
                new: new.clone(),
            }),
            (gone, come) => {
                found.extend(gone.iter().map(|old| removed(field, old)));
                found.extend(come.iter().map(|new| added(field, new)));
            }
        }
    }
    for (field, news) in after.iter().filter(|(field, _)| !before.contains_key(*field)) {
        found.extend(news.iter().map(|new| added(field, new)));
    }
    found
}

fn added(field: &str, new: &str) -> Difference {
    Difference::Added { field: field.into(), new: new.into() }
}

fn removed(field: &str, old: &str) -> Difference {
    Difference::Removed { field: field.into(), old: old.into() }
}

/// Flattens a JSON value into `found`, by field path. A list gives its path several values.
fn fields(path: String, value: &Value, found: &mut BTreeMap<String, Vec<String>>) {
    match value {
        Value::Null => {}
        Value::Object(inner) => {
            for (name, value) in inner {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                fields(path, value, found);
            }
        }
        Value::Array(items) => {
            let texts = items.iter().map(text);
            found.entry(path).or_default().extend(texts);
        }
        scalar => found.entry(path).or_default().push(text(scalar)),
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Returns the items of `these` that are not in `others`. Duplicates are counted.
fn without(these: &[String], others: &[String]) -> Vec<String> {
    let mut counts: HashMap<&str, usize> = HashMap::new();
    for other in others {
        *counts.entry(other).or_default() += 1;
    }
    let is_left = |this: &&String| match counts.get_mut(this.as_str()) {
        Some(count) if *count > 0 => {
            *count -= 1;
            false
        }
        _ => true,
    };
    these.iter().filter(is_left).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn fields_are_compared_one_by_one() {
        let old = json!({
            "Name": "web",
            "Labels": {"gone": "1", "kept": "2"},
            "Task": {"Image": "nginx:1", "Env": ["A=1", "B=2", "C=3"], "Args": ["x"]},
            "Ports": [{"Target": 80}],
        });
        let new = json!({
            "Name": "web",
            "Labels": {"kept": "2"},
            "Task": {"Image": "nginx:2", "Env": ["C=3", "A=1", "D=4", "E=5"], "TTY": true},
            "Ports": [{"Target": 81}],
        });
        let lines: Vec<String> = differences(&old, &new).iter().map(Difference::line).collect();
        assert_eq!(
            lines,
            [
                "- Labels.gone: 1",
                r#"~ Ports: {"Target":80} -> {"Target":81}"#,
                "- Task.Args: x",
                "- Task.Env: B=2",
                "+ Task.Env: D=4",
                "+ Task.Env: E=5",
                "~ Task.Image: nginx:1 -> nginx:2",
                "+ Task.TTY: true",
            ]
        );
        assert!(differences(&new, &new).is_empty());
    }
}
