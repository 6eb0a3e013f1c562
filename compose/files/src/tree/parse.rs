//! Builds the tree from YAML. Aliases are replaced by copies, and merge keys (`<<`) are applied.

use std::{collections::HashMap, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use granit_parser::{Event, Parser, ScalarStyle, ScanError, Span};

use super::{File, Map, Node, SourceLocation, Tag, Text, Value, repair::repair};
use crate::{budget::Budget, error::Error};

/// Maximum nesting of lists and mappings. The deepest field of a Compose file is at level 9.
const DEPTH_MAX: usize = 64;

const CORE_TAGS: &str = "tag:yaml.org,2002:";

/// Parses all documents of a file.
pub fn parse(text: &str, file: &Arc<File>, budget: &mut Budget) -> Result<Vec<Node>, Error> {
    build(text, file, budget).or_else(|error| build(&repair(text).ok_or(error)?, file, budget))
}

fn build(text: &str, file: &Arc<File>, budget: &mut Budget) -> Result<Vec<Node>, Error> {
    let mut builder = Builder { file, open: Vec::new(), anchors: HashMap::new(), budget };
    let mut documents = Vec::new();
    for event in events(text) {
        let (event, span) = event.map_err(|error| syntax_error(text, file, &error))?;
        documents.extend(builder.handle(event, span)?);
    }
    Ok(documents)
}

/// Parses YAML into events, with the parser configured to behave like Docker's.
pub fn events(text: &str) -> impl Iterator<Item = Result<(Event<'_>, Span), ScanError>> {
    let options = granit_parser::options! {
        strict_indentation: false,
        block_scalar_eof_without_line_feed: true,
        emit_comments: false,
    };
    Parser::new_from_str_with_options(text, options)
}

/// A list or a mapping that is still being parsed.
struct Open {
    node: Node,
    /// The ID of its anchor, or 0.
    anchor: usize,
    /// The key whose value comes next.
    key: Option<Key>,
    /// The values of merge keys.
    merged: Vec<Node>,
}

struct Key {
    name: String,
    line: usize,
    is_merge: bool,
}

struct Builder<'b> {
    file: &'b Arc<File>,
    open: Vec<Open>,
    anchors: HashMap<usize, Node>,
    budget: &'b mut Budget,
}

impl Builder<'_> {
    /// Handles the next event. Returns the document that it completes, if any.
    fn handle(&mut self, event: Event, span: Span) -> Result<Option<Node>, Error> {
        let location = SourceLocation { file: self.file.clone(), line: span.start.line() };
        match event {
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                let tag = tag.as_deref().map(granit_parser::Tag::parts);
                let node = scalar(
                    location,
                    value.into_owned(),
                    matches!(style, ScalarStyle::Plain { .. }),
                    tag,
                )?;
                self.close(node, anchor_id)
            }
            Event::SequenceStart { anchor_id, tag, .. } => {
                let tag = tag.as_deref().map(granit_parser::Tag::parts);
                self.begin(location, Value::List(Vec::new()), anchor_id, tag)
            }
            Event::MappingStart { anchor_id, tag, .. } => {
                let tag = tag.as_deref().map(granit_parser::Tag::parts);
                self.begin(location, Value::Map(Map::new()), anchor_id, tag)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let Some(mut open) = self.open.pop() else { return Ok(None) };
                if let Value::Map(map) = &mut open.node.value {
                    apply_merge_keys(map, open.merged)?;
                }
                self.close(open.node, open.anchor)
            }
            Event::Alias { anchor_id, .. } => {
                let Some(node) = self.anchors.get(&anchor_id) else {
                    return Err(Error::at(&location, "an alias cannot be inside its own anchor"));
                };
                check_depth(self.open.len() + node.depth(), &location)?;
                self.budget.spend(node.size()).map_err(|cause| Error::at(&location, cause))?;
                self.close(Node { location, ..node.clone() }, 0)
            }
            _ => Ok(None),
        }
    }

    fn begin(
        &mut self,
        location: SourceLocation,
        value: Value,
        anchor: usize,
        tag: Option<(&str, &str)>,
    ) -> Result<Option<Node>, Error> {
        check_depth(self.open.len() + 1, &location)?;
        let tag = match tag {
            Some((CORE_TAGS, "map" | "seq") | ("", "!")) | None => Tag::Merge,
            Some((handle, suffix)) => merge_tag(&location, handle, suffix)?,
        };
        let node = Node { location, tag, value };
        self.open.push(Open { node, anchor, key: None, merged: Vec::new() });
        Ok(None)
    }

    /// Adds a complete node to its parent. Returns it if it has none.
    fn close(&mut self, mut node: Node, anchor: usize) -> Result<Option<Node>, Error> {
        if anchor != 0 {
            self.budget.spend(node.size()).map_err(|cause| Error::at(&node.location, cause))?;
            self.anchors.insert(anchor, node.clone());
        }
        let Some(open) = self.open.last_mut() else { return Ok(Some(node)) };
        match &mut open.node.value {
            Value::List(items) => items.push(node),
            Value::Map(map) => match open.key.take() {
                None => open.key = Some(key(node)?),
                Some(key) => {
                    node.location.line = key.line;
                    if key.is_merge {
                        open.merged.push(node);
                    } else if let Some(first) = map.get(&key.name) {
                        let cause = format!(
                            "'{}' is already defined on line {}: remove one of them",
                            key.name, first.location.line
                        );
                        return Err(Error::at(&node.location, cause));
                    } else {
                        map.insert(key.name, node);
                    }
                }
            },
            Value::Null | Value::Text(_) => {}
        }
        Ok(None)
    }
}

fn check_depth(depth: usize, location: &SourceLocation) -> Result<(), Error> {
    if depth > DEPTH_MAX {
        return Err(Error::at(location, format!("more than {DEPTH_MAX} levels of nesting")));
    }
    Ok(())
}

fn key(node: Node) -> Result<Key, Error> {
    match node.value {
        Value::Text(Text { text, plain }) => {
            if text.contains('\u{a0}') {
                let cause = format!(
                    "a non-breaking space in '{}': replace it by a space",
                    text.replace('\u{a0}', "\u{2423}")
                );
                return Err(Error::at(&node.location, cause));
            }
            let is_merge = plain && text == "<<";
            Ok(Key { name: text, line: node.location.line, is_merge })
        }
        Value::Null => Err(Error::at(&node.location, "empty key: write NAME: VALUE")),
        Value::List(_) | Value::Map(_) => {
            Err(Error::at(&node.location, format!("{} as a key: write a string", node.kind())))
        }
    }
}

/// Adds the merged keys that the mapping lacks. An earlier source has precedence.
fn apply_merge_keys(map: &mut Map, merged: Vec<Node>) -> Result<(), Error> {
    for node in merged {
        let location = node.location.clone();
        let sources = match node.value {
            Value::List(items) => items,
            Value::Null => Vec::new(),
            _ => vec![node],
        };
        for source in sources {
            let Value::Map(source) = source.value else {
                let cause = "'<<' takes a mapping or a list of mappings: write '<<: *NAME'";
                return Err(Error::at(&location, cause));
            };
            for (name, value) in source {
                map.entry(name).or_insert(value);
            }
        }
    }
    Ok(())
}

fn scalar(
    location: SourceLocation,
    text: String,
    plain: bool,
    tag: Option<(&str, &str)>,
) -> Result<Node, Error> {
    let (plain, tag) = match tag {
        None => (plain, Tag::Merge),
        Some((CORE_TAGS, "binary")) => {
            let bytes = STANDARD.decode(text.replace('\n', "")).ok();
            let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
            let invalid =
                || Error::at(&location, "invalid !!binary value: write UTF-8 text in base64");
            return Ok(Node::text(location.clone(), text.ok_or_else(invalid)?));
        }
        Some((CORE_TAGS, "str") | ("", "!")) => (false, Tag::Merge),
        Some((CORE_TAGS, "int" | "float" | "bool" | "null" | "timestamp" | "merge")) => {
            (true, Tag::Merge)
        }
        Some((handle, suffix)) => (plain, merge_tag(&location, handle, suffix)?),
    };

    if plain && text.starts_with(['“', '”', '„', '‘', '’']) && text.ends_with(['“', '”', '‘', '’'])
    {
        let cause = format!("typographic quotes around {text}: write \"…\" with straight quotes");
        return Err(Error::at(&location, cause));
    }

    let value = match text.as_str() {
        "" | "~" | "null" | "Null" | "NULL" if plain => Value::Null,
        _ => Value::Text(Text { text, plain }),
    };
    Ok(Node { location, tag, value })
}

fn merge_tag(location: &SourceLocation, handle: &str, suffix: &str) -> Result<Tag, Error> {
    match (handle, suffix) {
        ("!", "reset") => Ok(Tag::Reset),
        ("!", "override") => Ok(Tag::Replace),
        _ => {
            let handle = if handle == CORE_TAGS { "!!" } else { handle };
            let cause = format!("unknown tag '{handle}{suffix}': use !reset or !override");
            Err(Error::at(location, cause))
        }
    }
}

/// Converts a parser error, and names a tab if that is the likely cause.
fn syntax_error(text: &str, file: &Arc<File>, error: &ScanError) -> Error {
    let at = |line, cause: &str| Error::at(&SourceLocation { file: file.clone(), line }, cause);
    let line = error.marker().line();
    // The parser may report the error one line late.
    for line in [line, line.saturating_sub(1)] {
        let text =
            line.checked_sub(1).and_then(|index| text.lines().nth(index)).unwrap_or_default();
        if text.chars().take_while(|c| c.is_whitespace()).any(|c| c == '\t') {
            return at(line, "indented with a tab: YAML allows only spaces");
        }
    }
    let value = text.lines().nth(line.saturating_sub(1)).and_then(|text| text.split_once(": "));
    let advice = match value.and_then(|(_, value)| value.trim_start().chars().next()) {
        Some(first @ ('*' | '@' | '%' | '`')) => {
            format!("; put a text that begins with {first} in quotes")
        }
        _ => String::new(),
    };
    at(line, &format!("invalid YAML: {}{advice}", error.info()))
}
