//! The state that all files of a project share while they are loaded.

use super::interpolate::{InterpolationError, Lookup, interpolate};
use crate::{Error, Note, budget::Budget, kept::Trace};

/// Collects notes and enforces the limits of a project.
#[derive(Default)]
pub struct LoadState {
    pub notes: Vec<Note>,
    pub budget: Budget,
    /// The number of Compose files that were read.
    pub files: usize,
    pub file_system: super::FileSystem,
    /// Whether to follow `docker compose` where it differs from `docker stack deploy`.
    pub is_compose: bool,
    pub trace: Trace,
}

/// Where a value is written, for errors and notes.
pub struct Origin<'o> {
    pub file: &'o str,
    pub line: usize,
    pub field: &'o str,
}

impl LoadState {
    pub fn new(file_system: super::FileSystem) -> LoadState {
        LoadState { trace: file_system.trace(), file_system, ..LoadState::default() }
    }

    /// Creates a throwaway state for reading the same files again without keeping the notes.
    pub fn scratch(&self) -> LoadState {
        LoadState { file_system: self.file_system.clone(), ..LoadState::default() }
    }

    /// Substitutes the variables in a value, and adds a note for each one that is not set.
    pub fn interpolate(
        &mut self,
        text: &str,
        lookup: Lookup,
        origin: &Origin,
    ) -> Result<String, Error> {
        let Origin { file, line, field } = *origin;
        let error =
            |cause: InterpolationError| Error::on_line(file, line, format!("{field}: {cause}"));
        let result = interpolate(text, lookup, &mut self.budget).map_err(error)?;
        if !result.defaulted.is_empty() {
            self.trace.lock().defaulted.extend(result.defaulted);
        }
        for name in result.unset {
            let reason =
                format!("the variable {name} is not set, so it is replaced by an empty string");
            let instead = format!("set it, or write ${{{name}:-}}, or $$ for a dollar sign");
            let size = size_of::<Note>() + file.len() + field.len() + reason.len() + instead.len();
            self.budget.spend(size).map_err(|cause| error(cause.into()))?;
            self.notes.push(Note { file: file.into(), line, field: field.into(), reason, instead });
        }
        Ok(result.text)
    }
}
