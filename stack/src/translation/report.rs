//! What a translation has to say about the files.

use std::fmt::Display;

use indexmap::IndexSet;

use super::Translation;
use crate::{Error, Note, Objects, forms::Entry};

pub struct Report<'r> {
    ignored: &'r [String],
    changes: IndexSet<Note>,
    warnings: IndexSet<Note>,
    refusals: Vec<Error>,
    empty_paths: Vec<String>,
}

impl<'r> Report<'r> {
    pub fn new(ignored: &'r [String]) -> Report<'r> {
        Report {
            ignored,
            changes: IndexSet::new(),
            warnings: IndexSet::new(),
            refusals: Vec::new(),
            empty_paths: Vec::new(),
        }
    }

    /// Records a translation that keeps the meaning.
    pub fn change(&mut self, entry: &Entry, what: impl Into<String>) {
        self.changes.insert(Note::new(entry.location(), &entry.path, what, ""));
    }

    /// Records a translation that the user may not expect.
    pub fn warn(&mut self, entry: &Entry, what: impl Into<String>, instead: impl Into<String>) {
        self.warnings.insert(Note::new(entry.location(), &entry.path, what, instead));
    }

    /// Records a mount that gets a new, empty volume, although it may have data under Compose.
    pub fn starts_empty(&mut self, key: &str, target: impl Display) {
        self.empty_paths.push(format!("{key}:{target}"));
    }

    /// Refuses a value that a swarm cannot follow, unless the user accepts the loss of `field`.
    pub fn lose(&mut self, entry: &Entry, field: &str, why: &str, instead: &str) {
        if self.ignored.iter().any(|ignored| ignored == field) {
            self.change(entry, format!("left out, because of --ignore {field}"));
        } else if instead.is_empty() {
            self.refuse(entry, format_args!("{why}; deploy without it with --ignore {field}"));
        } else {
            let cause = format!("{why}; {instead}, or deploy without it with --ignore {field}");
            self.refuse(entry, cause);
        }
    }

    pub fn refuse(&mut self, entry: &Entry, cause: impl Display) {
        self.fail(entry.refuse(cause));
    }

    pub fn fail(&mut self, error: Error) {
        self.refusals.push(error);
    }

    pub fn into_translation(
        mut self,
        objects: Result<Objects, Error>,
    ) -> Result<Translation, Vec<Error>> {
        match objects {
            Ok(objects) if self.refusals.is_empty() => {
                let (changes, warnings) = (sorted(self.changes), sorted(self.warnings));
                let empty_paths = self.empty_paths;
                return Ok(Translation { objects, changes, warnings, empty_paths });
            }
            Ok(_) => {}
            Err(error) => self.refusals.push(error),
        }
        self.refusals.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
        self.refusals.dedup();
        Err(self.refusals)
    }
}

fn sorted(notes: IndexSet<Note>) -> Vec<Note> {
    let mut notes = Vec::from_iter(notes);
    notes.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
    notes
}
