//! Writes a tree as YAML that Skep and `docker stack deploy` parse to the same tree.

use std::fmt::Write as _;

use serde_json::Value as Json;

use super::{Map, Node, Text, Value};

const INDENT: &str = "  ";
/// Words that YAML 1.1 or 1.2 does not read as strings.
const WORDS: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];

/// Serializes a tree. Dollar signs are doubled so that they are not read as variables.
pub fn to_yaml(node: &Node) -> String {
    let mut out = String::new();
    match &node.value {
        Value::Map(map) if !map.is_empty() => write_map(&mut out, map, 0),
        _ => write_value(&mut out, node, 0),
    }
    out
}

fn write_map(out: &mut String, map: &Map, depth: usize) {
    for (index, (name, node)) in map.iter().enumerate() {
        // The first entry of a mapping in a list is on the line of the dash.
        if index > 0 || !out.ends_with("- ") {
            out.push_str(&INDENT.repeat(depth));
        }
        write_word(out, name);
        out.push(':');
        write_value(out, node, depth);
    }
}

/// Writes the value after a key, including the final newline.
fn write_value(out: &mut String, node: &Node, depth: usize) {
    match &node.value {
        Value::Null => out.push('\n'),
        Value::Text(text) => {
            out.push(' ');
            write_text(out, text, depth + 1);
        }
        Value::List(items) if items.is_empty() => out.push_str(" []\n"),
        Value::Map(map) if map.is_empty() => out.push_str(" {}\n"),
        Value::List(items) => {
            out.push('\n');
            for item in items {
                out.push_str(&INDENT.repeat(depth + 1));
                out.push_str("- ");
                write_item(out, item, depth + 2);
            }
        }
        Value::Map(map) => {
            out.push('\n');
            write_map(out, map, depth + 1);
        }
    }
}

fn write_item(out: &mut String, item: &Node, depth: usize) {
    match &item.value {
        Value::Map(map) if !map.is_empty() => write_map(out, map, depth),
        Value::Text(text) => write_text(out, text, depth),
        Value::Null => out.push_str("null\n"),
        Value::Map(_) => out.push_str("{}\n"),
        // Only extensions have nested lists. Flow style needs no indentation.
        Value::List(_) => {
            let _ = writeln!(out, "{}", json(item));
        }
    }
}

fn json(node: &Node) -> Json {
    match &node.value {
        Value::Null => Json::Null,
        Value::Text(text) => text.text.replace('$', "$$").into(),
        Value::List(items) => items.iter().map(json).collect(),
        Value::Map(map) => map.iter().map(|(name, node)| (name.clone(), json(node))).collect(),
    }
}

fn write_text(out: &mut String, text: &Text, depth: usize) {
    let escaped = text.text.replace('$', "$$");
    if text.plain && !escaped.contains('\n') {
        out.push_str(&escaped);
        out.push('\n');
    } else if is_block(&escaped) {
        out.push_str(if escaped.ends_with('\n') { "|\n" } else { "|-\n" });
        for line in escaped.lines() {
            if !line.is_empty() {
                out.push_str(&INDENT.repeat(depth));
                out.push_str(line);
            }
            out.push('\n');
        }
    } else {
        write_word(out, &escaped);
        out.push('\n');
    }
}

/// Whether a string can be written as a literal block scalar.
fn is_block(text: &str) -> bool {
    text.contains('\n')
        && !text.starts_with(char::is_whitespace)
        && !text.ends_with("\n\n")
        && text.chars().all(|c| c == '\n' || c == '\t' || !c.is_control())
        && text.lines().all(|line| !line.ends_with([' ', '\t']))
}

fn write_word(out: &mut String, text: &str) {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "_./@=$-".contains(c);
    let is_word = text.starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, '/' | '_'))
        && text.chars().all(|c| is_safe(c) || c == ':')
        && !text.ends_with(':')
        && !WORDS.contains(&text.to_ascii_lowercase().as_str());
    if is_word {
        out.push_str(text)
    } else {
        // A JSON string is a valid YAML string.
        let _ = write!(out, "{}", Json::from(text));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{
        super::{File, parse},
        *,
    };

    fn read(text: &str) -> Node {
        let file = Arc::new(File { name: "compose.yaml".into(), folder: "/".into() });
        parse(text, &file, &mut Default::default()).unwrap().remove(0)
    }

    #[test]
    fn yaml_round_trips() {
        let text = r#"services:
  web:
    image: nginx:1.27
    command:
      - sh
      - -c
      - "echo: \"$$HOME\" # x"
    ports:
      - target: 80
        published: 8080
      - "22:22"
    environment:
      A: "1.10"
      B: 1.10
      C: "yes"
      D:
      E: " x"
    labels: {}
    dns: []
configs:
  a:
    content: |
      first
        second

      last
    other: |-
      no
      end
    "on": "a\tb\r\n"
x-any:
  - ["a",{"b":["c",null]}]
"#;
        let written = to_yaml(&read(text)).replace("$$$$", "$$");
        assert_eq!(written, text);
    }
}
