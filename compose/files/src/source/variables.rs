//! The variables that are available for interpolation.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{dotenv, state::LoadState};
use crate::{error::Error, kept::Trace};

/// Values by name.
pub type Values = BTreeMap<String, String>;

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ValueSource {
    /// The files themselves, such as the project's name.
    Project,
    Shell,
    /// An env file, as it was opened.
    File(PathBuf),
    /// An env file of an included project.
    IncludedFile(PathBuf),
    /// The variables that are stored in the swarm.
    Stored,
}

/// Layers of variables, in order of precedence: the environment, `.env` files, and stored values.
#[derive(Clone, Default)]
pub struct Variables {
    layers: Vec<Arc<(ValueSource, Values)>>,
    /// The variables stored in the swarm. All layers take precedence, even those added later.
    stored: Arc<Values>,
    trace: Trace,
}

impl Variables {
    /// Creates a set that has only the stored variables. `trace` records the lookups.
    pub fn new(trace: &Trace, stored: &Values) -> Variables {
        Variables { layers: Vec::new(), stored: Arc::new(stored.clone()), trace: trace.clone() }
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        let found = self.find(name);
        self.trace.variable(name, found);
        found.map(|(_, value)| value)
    }

    /// Looks up a variable like [`Variables::get`] while a variable file is parsed. `earlier` holds
    /// the values that the file has defined so far.
    pub fn get_in_file<'v>(&'v self, name: &str, earlier: &'v Values) -> Option<&'v str> {
        match earlier.get(name) {
            Some(value) if self.in_layers(name).is_none() => Some(value),
            _ => self.get(name),
        }
    }

    /// Looks up a variable like [`Variables::get`], as the content of a secret or config. Such a
    /// value is not kept with the files.
    pub fn get_payload(&self, name: &str) -> Option<&str> {
        let (source, value) = self.find(name)?;
        let noted = (source.clone(), value.to_owned().into());
        self.trace.lock().payload_values.insert(name.to_owned(), noted);
        Some(value)
    }

    /// Returns the value that is stored in the swarm, even if another source overrides it.
    pub fn stored(&self, name: &str) -> Option<&str> {
        self.stored.get(name).map(String::as_str)
    }

    /// Looks up a variable like [`Variables::get`], but does not record the lookup. Use it for
    /// variables that an edit does not need again.
    pub fn peek(&self, name: &str) -> Option<&str> {
        self.find(name).map(|(_, value)| value)
    }

    fn find(&self, name: &str) -> Option<(&ValueSource, &str)> {
        self.in_layers(name)
            .or_else(|| Some((&ValueSource::Stored, self.stored.get(name)?.as_str())))
    }

    fn in_layers(&self, name: &str) -> Option<(&ValueSource, &str)> {
        self.layers.iter().find_map(|layer| Some((&layer.0, layer.1.get(name)?.as_str())))
    }

    /// Adds values for variables that are not set yet.
    pub fn with_defaults(&self, source: ValueSource, values: Values) -> Variables {
        let mut variables = self.clone();
        variables.layers.push(Arc::new((source, values)));
        variables
    }

    /// Returns the project's final variables, once all sources are known. Stored variables then
    /// count like those of `.env`.
    pub fn complete(&self) -> Variables {
        self.with_defaults(ValueSource::Stored, Values::clone(&self.stored))
    }

    /// Adds the variables of `.env` files as defaults. A later file overrides an earlier one.
    pub fn with_files<P: AsRef<Path>>(
        &self,
        files: &[P],
        source: fn(PathBuf) -> ValueSource,
        state: &mut LoadState,
    ) -> Result<Variables, Error> {
        let mut layers = Vec::new();
        let mut all = Values::new();
        for file in files.iter().map(AsRef::as_ref) {
            let before = all.clone();
            all.extend(
                state.file_system.edit().map(|edit| edit.kept_values(file)).unwrap_or_default(),
            );
            dotenv::read(file, self, &mut all, state)?;
            let own = all.iter().filter(|(name, value)| before.get(*name) != Some(value));
            let own = Values::from_iter(own.map(|(name, value)| (name.clone(), value.clone())));
            state.trace.lock().env_files.insert(source(file.to_owned()));
            layers.push(Arc::new((source(file.to_owned()), own)));
        }
        let mut variables = self.clone();
        variables.layers.extend(layers.into_iter().rev());
        Ok(variables)
    }
}
