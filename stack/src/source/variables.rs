//! The variables that are available for interpolation.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use super::{dotenv, state::LoadState};
use crate::{error::Error, kept::Trace};

/// Values by name.
pub type Values = BTreeMap<String, String>;

/// Layers of variables, in order of precedence: the environment, then `.env` files.
#[derive(Clone, Default)]
pub struct Variables {
    layers: Vec<Arc<Values>>,
    trace: Trace,
}

impl Variables {
    /// No variables yet. `trace` notes the lookups.
    pub fn new(trace: &Trace) -> Variables {
        Variables { layers: Vec::new(), trace: trace.clone() }
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        let value = self.peek(name);
        self.trace.variable(name, value.is_some());
        value
    }

    /// Like [`Variables::get`], for a variable that an edit does not need again.
    pub fn peek(&self, name: &str) -> Option<&str> {
        self.layers.iter().find_map(|layer| layer.get(name)).map(String::as_str)
    }

    /// Adds values for variables that are not set yet.
    pub fn with_defaults(&self, values: Values) -> Variables {
        let layers = self.layers.iter().cloned().chain([Arc::new(values)]).collect();
        Variables { layers, trace: self.trace.clone() }
    }

    /// Adds the variables of `.env` files as defaults. A later file overrides an earlier one.
    pub fn with_files<P: AsRef<Path>>(
        &self,
        files: &[P],
        state: &mut LoadState,
    ) -> Result<Variables, Error> {
        let mut values = Values::new();
        for file in files {
            dotenv::read(file.as_ref(), self, &mut values, state)?;
        }
        Ok(self.with_defaults(values))
    }
}
