//! The values that a project has used. An edit gets them again, and no command prints them.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Read as _,
    path::PathBuf,
};

use skep_input::TEXT_BYTES_MAX;
use skep_proto::skep::{HiddenValues, hidden_values::Digests};

use super::trace::Noted;
use crate::{
    Project,
    source::{ValueSource, WORKING_FOLDER_VARIABLE, unkept_files},
    translation::salted_digest,
};

impl Project {
    /// Stored variables are left out, because an edit takes their current values.
    pub(super) fn hidden_values(&self) -> HiddenValues {
        let mut hidden = HiddenValues::default();
        for (kept_path, path) in self.withheld_files() {
            let mut data = Vec::new();
            let file = self.file_system.open(&path);
            if file.and_then(|file| file.take(TEXT_BYTES_MAX).read_to_end(&mut data)).is_ok() {
                hidden.files.insert(kept_path, data.into());
            }
        }
        let key = |source: &ValueSource| match source {
            ValueSource::Shell | ValueSource::File(_) => Some(String::new()),
            ValueSource::IncludedFile(path) => Some(self.layout.kept_path(path)),
            ValueSource::Project | ValueSource::Stored => None,
        };
        let noted = self.trace.lock();
        for key in noted.env_files.iter().filter_map(key) {
            hidden.variables.entry(key).or_default();
        }
        for (name, values) in
            noted.values.iter().filter(|(name, _)| *name != WORKING_FOLDER_VARIABLE)
        {
            for (key, value) in
                values.iter().filter_map(|(source, value)| Some((key(source)?, value)))
            {
                hidden.variables.entry(key).or_default().values.insert(name.clone(), value.clone());
            }
        }
        hidden.overridden = Some(self.overridden_variables(&noted));
        hidden
    }

    /// Returns the stored variables for which the project has used another source.
    fn overridden_variables(&self, noted: &Noted) -> Digests {
        let has_other_source = |name: &&String| {
            noted.values[*name].keys().any(|source| *source != ValueSource::Stored)
        };
        let used = noted.stored_variables();
        let of_payloads = noted.payloads.values().map(|origin| &origin.variable);
        let names = noted.values.keys().filter(has_other_source);
        let names = names.chain(of_payloads.filter(|name| !used.contains(name)));

        // An edit hides the stored values of the secrets that it reuses from its project.
        let stored = |name: &String| match self.file_system.edit() {
            Some(edit) => edit.stored.get(name).map(String::as_str),
            None => self.variables.stored(name),
        };
        let digests =
            names.filter_map(|name| Some((name.clone(), variable_digest(name, stored(name)?))));
        Digests { by_name: digests.collect() }
    }

    /// Returns the existing files named by `env_file` and similar fields, keyed by their paths in
    /// the project.
    pub(crate) fn withheld_files(&self) -> BTreeMap<String, PathBuf> {
        let read = unkept_files(&self.tree).into_iter().filter(|path| self.file_system.has(path));
        read.map(|path| (self.layout.kept_path(&path), path)).collect()
    }
}

/// Returns the digest by which a later edit sees that a stored variable has changed.
pub(super) fn variable_digest(name: &str, value: &str) -> u64 {
    salted_digest(name.as_bytes(), value.as_bytes())
}

impl Noted {
    /// Returns the sorted names of the stored variables that the project has used.
    pub fn stored_variables(&self) -> Vec<String> {
        let used =
            self.values.iter().filter(|(_, values)| values.contains_key(&ValueSource::Stored));
        let payloads =
            self.payload_values.iter().filter(|(_, (source, _))| *source == ValueSource::Stored);
        let names = used.map(|(name, _)| name).chain(payloads.map(|(name, _)| name));
        Vec::from_iter(BTreeSet::from_iter(names.cloned()))
    }
}
