//! The variables that are available for interpolation.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use super::{dotenv, state::LoadState};
use crate::error::Error;

/// Values by name.
pub type Values = BTreeMap<String, String>;

/// Layers of variables, in order of precedence: the environment, then `.env` files.
#[derive(Clone, Default)]
pub struct Variables(Vec<Arc<Values>>);

impl Variables {
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find_map(|layer| layer.get(name)).map(String::as_str)
    }

    /// Adds values for variables that are not set yet.
    pub fn with_defaults(&self, values: Values) -> Variables {
        Variables(self.0.iter().cloned().chain([Arc::new(values)]).collect())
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
