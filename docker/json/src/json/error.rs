//! JSON errors with Go's messages, which users and tools recognize.

use std::fmt;

use serde_json::error::Category;

/// Why JSON could not be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    /// The input is empty.
    #[error("got EOF while reading request body")]
    Empty,
    #[error("unexpected EOF")]
    Incomplete,
    #[error("invalid character {found:?} {place}")]
    Syntax { found: char, place: &'static str },
    #[error("unexpected content after JSON")]
    Trailing,
    /// A value has the wrong type for its field.
    #[error("json: cannot unmarshal {found} into Go {place} of type {expected}")]
    Type { found: String, place: String, expected: String },
    /// A custom error from a type's deserializer.
    #[error("{0}")]
    Value(String),
}

impl serde::de::Error for JsonError {
    fn custom<T: fmt::Display>(text: T) -> JsonError {
        JsonError::Value(text.to_string())
    }
}

/// The parser's messages, and Go's equivalents.
const SYNTAX: &[(&str, &str)] = &[
    ("expected value", "looking for beginning of value"),
    ("key must be a string", "looking for beginning of object key string"),
    ("trailing comma", "looking for beginning of value"),
    ("expected `:`", "after object key"),
    ("expected `,` or `}`", "after object key:value pair"),
    ("expected `,` or `]`", "after array element"),
    ("expected ident", "in literal"),
    ("invalid number", "in numeric literal"),
    ("invalid escape", "in string escape code"),
    ("control character", "in string literal"),
];

impl JsonError {
    pub(super) fn syntax(text: &str, error: &serde_json::Error) -> JsonError {
        if text.trim_ascii().is_empty() {
            return JsonError::Empty;
        }
        if error.classify() == Category::Eof {
            return JsonError::Incomplete;
        }
        let message = error.to_string();
        let known = SYNTAX.iter().find(|(start, _)| message.starts_with(start));
        let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
        let before = line.as_bytes().get(..error.column().saturating_sub(1)).unwrap_or_default();
        let found = line.get(before.len()..).and_then(|rest| rest.chars().next());
        let found = found.unwrap_or(char::REPLACEMENT_CHARACTER);
        let place = match known {
            Some(("trailing comma", _)) if found == '}' => {
                "looking for beginning of object key string"
            }
            Some((_, place)) => place,
            None => "in JSON",
        };
        JsonError::Syntax { found, place }
    }
}
