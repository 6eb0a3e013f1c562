//! Merges two trees by the rules of the Compose specification: mappings are merged by key, lists
//! get the items that they lack, and a later scalar wins. Some fields have their own rules.

use std::collections::HashSet;

use indexmap::map::Entry;

use crate::{
    error::Error,
    tree::{Map, Node, Tag, Value},
};

/// How the values of a field are merged.
enum Rule {
    /// Merged according to the type of the values.
    ByType,
    /// The later one replaces the earlier one.
    Replace,
    /// Names and values, as a mapping or as a list of `NAME=VALUE`.
    Pairs,
    /// A mapping, or a list of its keys.
    Keys,
    /// Merged like `Keys`, except that a key in list form resets the condition of that dependency.
    Dependencies,
    /// A mapping, or its `context` alone.
    Build,
    /// A list of strings, or a single string.
    Texts,
    /// `HOST=ADDRESS` as a list, or as a mapping. A host may have several addresses.
    Hosts,
    /// Merged if both use the same driver, and replaced otherwise.
    Driver,
}

fn rule(path: &[&str]) -> Rule {
    let ["services", _, field @ ..] = path else {
        return match path {
            ["networks" | "volumes" | "secrets" | "configs", _, "labels"] => Rule::Pairs,
            ["networks" | "volumes" | "secrets" | "configs", _, "labels", _] => Rule::Replace,
            _ => Rule::ByType,
        };
    };
    match field {
        ["command" | "entrypoint"] | ["healthcheck", "test"] | ["ulimits", _] => Rule::Replace,
        _ if has_pairs(field) => Rule::Pairs,
        // A name without a value also replaces the earlier value.
        [parent @ .., _] if has_pairs(parent) => Rule::Replace,
        ["build"] => Rule::Build,
        ["depends_on"] => Rule::Dependencies,
        ["networks" | "models"] => Rule::Keys,
        ["dns" | "dns_opt" | "dns_search" | "env_file" | "label_file" | "tmpfs"] => Rule::Texts,
        ["extra_hosts"] | ["build", "extra_hosts"] => Rule::Hosts,
        ["logging"] => Rule::Driver,
        _ => Rule::ByType,
    }
}

fn has_pairs(field: &[&str]) -> bool {
    matches!(
        field,
        ["environment" | "labels" | "annotations" | "sysctls"]
            | ["deploy", "labels"]
            | ["build", "args" | "labels" | "additional_contexts"]
    )
}

/// Merges `later` into `earlier`. `path` is the path of both.
pub fn merge(earlier: Node, later: Node, path: &[&str]) -> Result<Node, Error> {
    if later.tag != Tag::Merge {
        return Ok(later);
    }

    // Convert both values to a common form, as the field's rule says.
    let (earlier, later) = match rule(path) {
        Rule::Replace => return Ok(later),
        Rule::Driver
            if earlier.driver().is_some_and(|d| later.driver().is_some_and(|l| l != d)) =>
        {
            return Ok(later);
        }
        Rule::ByType | Rule::Driver => (earlier, later),
        Rule::Pairs => (pairs(earlier), pairs(later)),
        Rule::Keys => (keys(earlier), keys(later)),
        Rule::Dependencies => (keys(earlier), dependencies(later)),
        Rule::Build => (long_build(earlier), long_build(later)),
        Rule::Texts => (texts(earlier), texts(later)),
        Rule::Hosts => (hosts(earlier), hosts(later)),
    };
    if later.is_null() {
        return Ok(earlier);
    }

    let value = match (earlier.value, later.value) {
        (Value::Null, later) => later,
        (Value::Map(earlier), Value::Map(later)) => Value::Map(merge_maps(earlier, later, path)?),
        (Value::List(mut items), Value::List(more)) => {
            let mut known = HashSet::<String>::from_iter(items.iter().map(Node::content));
            items.extend(more.into_iter().filter(|item| known.insert(item.content())));
            Value::List(items)
        }
        (Value::Text(_), Value::Text(later)) => Value::Text(later),
        (_, value) => {
            let later = Node { value, ..later };
            let cause = format!(
                "{}: {} cannot be merged with the value of {}:{}: write both in the same form, or !override",
                path.join("."),
                later.kind(),
                earlier.location.file.name,
                earlier.location.line
            );
            return Err(Error::at(&later.location, cause));
        }
    };
    Ok(Node { value, ..later })
}

fn merge_maps(mut earlier: Map, later: Map, path: &[&str]) -> Result<Map, Error> {
    for (name, node) in later {
        match earlier.entry(name) {
            Entry::Vacant(entry) => {
                entry.insert(node);
            }
            Entry::Occupied(mut entry) => {
                let location = entry.get().location.clone();
                let before = std::mem::replace(entry.get_mut(), Node::new(location, Value::Null));
                let path = [path, &[entry.key().as_str()]].concat();
                let merged = merge(before, node, &path)?;
                entry.insert(merged);
            }
        }
    }
    Ok(earlier)
}

/// Removes what is marked with `!reset`, once everything is merged.
pub fn remove_reset(node: &mut Node) {
    match &mut node.value {
        Value::Map(map) => {
            map.retain(|_, node| node.tag != Tag::Reset);
            map.values_mut().for_each(remove_reset);
        }
        Value::List(items) => {
            items.retain(|node| node.tag != Tag::Reset);
            items.iter_mut().for_each(remove_reset);
        }
        Value::Null | Value::Text(_) => {}
    }
}

impl Node {
    fn driver(&self) -> Option<&str> {
        self.get("driver")?.as_text()
    }

    /// Equal for nodes that differ only in their quotes and in the order of their keys.
    fn content(&self) -> String {
        match &self.value {
            Value::Null => String::new(),
            Value::Text(text) => format!("{:?}", text.text),
            Value::List(items) => {
                format!("[{}]", String::from_iter(items.iter().map(Node::content)))
            }
            Value::Map(map) => {
                let pairs = map.iter().map(|(key, node)| format!("{key:?}:{}", node.content()));
                let mut pairs = Vec::from_iter(pairs);
                pairs.sort();
                format!("{{{}}}", pairs.concat())
            }
        }
    }
}

/// Converts a list of `NAME=VALUE` to a mapping.
fn pairs(node: Node) -> Node {
    from_list(node, |item| match item.as_text().and_then(|text| text.split_once('=')) {
        Some((name, value)) => (name.to_owned(), Node::text(item.location.clone(), value)),
        None => (
            item.as_text().unwrap_or_default().to_owned(),
            Node::new(item.location.clone(), Value::Null),
        ),
    })
}

fn keys(node: Node) -> Node {
    from_list(node, |item| {
        let name = item.as_text().unwrap_or_default().to_owned();
        (name, Node::new(item.location.clone(), Value::Null))
    })
}

fn dependencies(node: Node) -> Node {
    from_list(node, |item| {
        let fields = [("condition", "service_started"), ("required", "true")];
        let fields =
            fields.map(|(key, text)| (key.to_owned(), Node::text(item.location.clone(), text)));
        let name = item.as_text().unwrap_or_default().to_owned();
        (name, Node::new(item.location.clone(), Value::Map(fields.into())))
    })
}

/// Converts `build: FOLDER` to a mapping.
pub fn long_build(node: Node) -> Node {
    if node.as_text().is_none() {
        return node;
    }
    let context = Node { tag: Tag::Merge, ..node.clone() };
    Node { value: Value::Map([("context".to_owned(), context)].into()), ..node }
}

fn from_list(node: Node, entry: impl Fn(&Node) -> (String, Node)) -> Node {
    match &node.value {
        Value::List(items) if items.iter().all(|item| item.as_text().is_some()) => {
            let map = items.iter().map(entry).collect();
            Node { value: Value::Map(map), ..node }
        }
        _ => node,
    }
}

fn texts(node: Node) -> Node {
    match &node.value {
        Value::Text(_) => {
            let item = Node { tag: Tag::Merge, ..node.clone() };
            Node { value: Value::List(vec![item]), ..node }
        }
        _ => node,
    }
}

fn hosts(node: Node) -> Node {
    let Value::Map(map) = &node.value else { return node };
    let mut items = Vec::new();
    for (host, address) in map {
        let addresses = match &address.value {
            Value::List(addresses) => addresses.as_slice(),
            _ => std::slice::from_ref(address),
        };
        let texts = addresses.iter().filter_map(|address| Some((address, address.as_text()?)));
        items.extend(
            texts.map(|(at, text)| Node::text(at.location.clone(), format!("{host}={text}"))),
        );
    }
    Node { value: Value::List(items), ..node }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::tree::{File, parse, to_yaml};

    fn read(name: &str, text: &str) -> Node {
        let file = Arc::new(File { name: name.into(), folder: "/".into() });
        parse(text, &file, &mut Default::default()).unwrap().remove(0)
    }

    fn merged(earlier: &str, later: &str) -> Result<String, Error> {
        let nodes = [("a.yaml", earlier), ("b.yaml", later)].map(|(name, service)| {
            let lines: String = service.lines().map(|line| format!("    {line}\n")).collect();
            read(name, &format!("services:\n  web:\n{lines}"))
        });
        let [earlier, later] = nodes;
        let mut node = merge(earlier, later, &[])?;
        remove_reset(&mut node);
        let text = to_yaml(&node);
        let lines = text.lines().skip(2).map(|line| line.strip_prefix("    ").unwrap_or(line));
        Ok(lines.map(|line| format!("{line}\n")).collect())
    }

    #[test]
    fn each_field_by_its_rule() {
        for (earlier, later, expected) in [
            ("image: a\nuser: x", "image: b", "image: b\nuser: x\n"),
            ("cap_add: [A]", "cap_add: [B]", "cap_add:\n  - A\n  - B\n"),
            ("command: [a, b]", "command: c", "command: c\n"),
            ("dns: a", "dns: [b]", "dns:\n  - a\n  - b\n"),
            (
                "environment: [A=1, B=2]",
                "environment: {A: 3}",
                "environment:\n  A: 3\n  B: \"2\"\n",
            ),
            (
                "networks: [a]",
                "networks: {b: {aliases: [x]}}",
                "networks:\n  a:\n  b:\n    aliases:\n      - x\n",
            ),
            ("extra_hosts: {a: b}", "extra_hosts: [c=d]", "extra_hosts:\n  - a=b\n  - c=d\n"),
            (
                "logging: {driver: a, options: {x: y}}",
                "logging: {driver: b}",
                "logging:\n  driver: b\n",
            ),
            (
                "logging: {driver: a, options: {x: y}}",
                "logging: {options: {x: z}}",
                "logging:\n  driver: a\n  options:\n    x: z\n",
            ),
            ("ports: [a]\nuser: x", "ports: !reset []", "user: x\n"),
            ("ports: [a]", "ports: !override [b]", "ports:\n  - b\n"),
            (
                "environment: {A: 1, B: 2}",
                "environment: {A: !reset null}",
                "environment:\n  B: 2\n",
            ),
            ("deploy: {replicas: 2}", "deploy:", "deploy:\n  replicas: 2\n"),
            (
                "ulimits: {nofile: 1}",
                "ulimits: {nofile: {soft: 1, hard: 2}}",
                "ulimits:\n  nofile:\n    soft: 1\n    hard: 2\n",
            ),
        ] {
            assert_eq!(merged(earlier, later).as_deref(), Ok(expected), "{earlier} and {later}");
        }
    }

    #[test]
    fn incompatible_types_are_rejected() {
        let error = merged("cap_add: [A]", "cap_add: {A: B}").unwrap_err().to_string();
        let expected = "b.yaml:3: services.web.cap_add: a mapping cannot be merged with the value of a.yaml:3: write both in the same form, or !override";
        assert_eq!(error, expected);
    }
}
