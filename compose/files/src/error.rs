//! Errors and warnings about Compose files.

use std::fmt::{self, Display, Formatter};

use indexmap::{IndexMap, IndexSet};

use crate::tree::SourceLocation;

/// Why files cannot be used. The text names the file and the line, and says what to write instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Error {
    /// The path as the user gave it; empty if the error is not about a file.
    pub file: String,
    /// The line, counted from 1; 0 if the error is not about a line.
    pub line: usize,
    pub cause: String,
}

/// Maximum length of a cause. A longer one quotes a long value, so its middle is cut.
const CAUSE_CHARS_MAX: usize = 500;

impl Error {
    pub(crate) fn at(location: &SourceLocation, cause: impl Display) -> Error {
        Error::on_line(&location.file.name, location.line, cause)
    }

    pub(crate) fn on_line(file: &str, line: usize, cause: impl Display) -> Error {
        Error { file: file.into(), line, cause: shortened(cause.to_string()) }
    }

    pub(crate) fn in_file(file: impl Into<String>, cause: impl Display) -> Error {
        Error { file: file.into(), line: 0, cause: shortened(cause.to_string()) }
    }
}

fn shortened(cause: String) -> String {
    let count = cause.chars().count();
    if count <= CAUSE_CHARS_MAX {
        return cause;
    }
    let half = CAUSE_CHARS_MAX / 2;
    let start: String = cause.chars().take(half).collect();
    let end: String = cause.chars().skip(count - half).collect();
    format!("{start} … {end}")
}

impl Display for Error {
    fn fmt(&self, out: &mut Formatter) -> fmt::Result {
        write_location(out, &self.file, self.line)?;
        out.write_str(&self.cause)
    }
}

/// A warning about a field that swarm mode does not support, or about a value that is probably not
/// what its author intended.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Note {
    pub file: String,
    /// The line, counted from 1.
    pub line: usize,
    /// The path of the field, such as `services.web.build`, or the name of a variable in an env
    /// file.
    pub field: String,
    pub reason: String,
    /// Advice on what to write instead. Empty if there is none.
    pub instead: String,
}

impl Note {
    pub(crate) fn new(
        location: &SourceLocation,
        field: impl Into<String>,
        reason: impl Into<String>,
        instead: impl Into<String>,
    ) -> Note {
        Note {
            file: location.file.name.clone(),
            line: location.line,
            field: field.into(),
            reason: reason.into(),
            instead: instead.into(),
        }
    }

    /// A note about no single field.
    pub fn of_project(reason: String) -> Note {
        Note { file: String::new(), line: 0, field: String::new(), reason, instead: String::new() }
    }

    /// Identifies what the note says, also after its line has moved.
    pub fn digest(&self) -> u64 {
        let text = [self.field.as_str(), &self.reason, &self.instead].join("\n");
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, text.as_bytes());
        u64::from_le_bytes(digest.as_ref().first_chunk().copied().unwrap_or_default())
    }
}

/// Combines the notes that differ only in their field. The first one names the other fields.
pub fn grouped(notes: impl IntoIterator<Item = Note>) -> Vec<Note> {
    /// The further fields that are named.
    const NAMED_MAX: usize = 5;
    let mut groups: IndexMap<(String, String), (Note, IndexSet<String>)> = IndexMap::new();
    for note in notes {
        let key = (note.reason.clone(), note.instead.clone());
        let field = note.field.clone();
        groups.entry(key).or_insert_with(|| (note, IndexSet::new())).1.insert(field);
    }
    let combined = |(mut note, fields): (Note, IndexSet<String>)| {
        let named = fields.iter().skip(1).take(NAMED_MAX).map(String::as_str);
        let named = Vec::from_iter(named).join(", ");
        match fields.len().saturating_sub(1 + NAMED_MAX) {
            _ if named.is_empty() => {}
            0 => note.field += &format!(" (also {named})"),
            more => note.field += &format!(" (also {named} and {more} more)"),
        }
        note
    };
    groups.into_values().map(combined).collect()
}

impl Display for Note {
    fn fmt(&self, out: &mut Formatter) -> fmt::Result {
        write_location(out, &self.file, self.line)?;
        if !self.field.is_empty() {
            write!(out, "{}: ", self.field)?;
        }
        out.write_str(&self.reason)?;
        if !self.instead.is_empty() {
            write!(out, "; {}", self.instead)?;
        }
        Ok(())
    }
}

fn write_location(out: &mut Formatter, file: &str, line: usize) -> fmt::Result {
    match (file, line) {
        ("", _) => Ok(()),
        (file, 0) => write!(out, "{file}: "),
        (file, line) => write!(out, "{file}:{line}: "),
    }
}
