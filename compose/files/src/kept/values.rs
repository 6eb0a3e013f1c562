//! The values that a project has used. An edit gets them again, and no command prints them.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Read as _,
    path::PathBuf,
};

use skep_input::TEXT_BYTES_MAX;
use skep_proto::skep::HiddenValues;

use super::trace::Noted;
use crate::{
    Project,
    source::{ValueSource, WORKING_FOLDER_VARIABLE, unkept_files},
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
        hidden
    }

    /// Returns the existing files named by `env_file` and similar fields, keyed by their paths in
    /// the project.
    pub(crate) fn withheld_files(&self) -> BTreeMap<String, PathBuf> {
        let read = unkept_files(&self.tree).into_iter().filter(|path| self.file_system.has(path));
        read.map(|path| (self.layout.kept_path(&path), path)).collect()
    }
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
