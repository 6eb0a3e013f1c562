//! Notes what a project reads while it is loaded and translated.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use skep_proto::skep::{BoundPath, PayloadOrigin};
use zeroize::Zeroizing;

use crate::source::ValueSource;

/// A record of what a project has read. Clones share the record, and duplicate entries are ignored.
#[derive(Clone, Default)]
pub struct Trace(Arc<Mutex<Noted>>);

/// Secrets and configs are known by whether they are secrets, and by their names.
#[derive(Default)]
pub struct Noted {
    /// The Compose files, by the paths by which they were opened.
    pub texts: BTreeMap<PathBuf, Zeroizing<String>>,
    /// The absolute paths of the files that an edit has opened.
    pub opened: BTreeSet<PathBuf>,
    /// The variables that were looked up and had a value.
    pub set: BTreeSet<String>,
    /// The variables that were looked up and had no value.
    pub unset: BTreeSet<String>,
    /// The values of `set`, by name. Included projects may give one name several.
    pub values: BTreeMap<String, BTreeMap<ValueSource, String>>,
    /// The variables that had no value, and a default that is not empty.
    pub defaulted: BTreeSet<String>,
    /// The variables that are the content of secrets or configs. They are not kept.
    pub payload_values: BTreeMap<String, (ValueSource, Zeroizing<String>)>,
    /// The files that were read for variables.
    pub env_files: BTreeSet<ValueSource>,
    /// The absolute bound paths that depend on the working directory.
    pub own_paths: BTreeSet<PathBuf>,
    pub payloads: BTreeMap<(bool, String), PayloadOrigin>,
    pub reused: BTreeSet<(bool, String)>,
    pub bound_paths: BTreeMap<String, BoundPath>,
    pub built_images: BTreeMap<String, String>,
}

impl Trace {
    pub fn lock(&self) -> MutexGuard<'_, Noted> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn variable(&self, name: &str, found: Option<(&ValueSource, &str)>) {
        let mut noted = self.lock();
        let names = if found.is_some() { &mut noted.set } else { &mut noted.unset };
        if !names.contains(name) {
            names.insert(name.to_owned());
        }
        if let Some((source, value)) = found
            && noted.values.get(name).is_none_or(|known| !known.contains_key(source))
        {
            noted
                .values
                .entry(name.to_owned())
                .or_default()
                .insert(source.clone(), value.to_owned());
        }
    }

    pub fn bound_path(&self, bound: BoundPath) {
        self.lock().bound_paths.insert(bound.path.clone(), bound);
    }

    pub fn reuse(&self, is_secret: bool, name: &str) {
        self.lock().reused.insert((is_secret, name.to_owned()));
    }

    pub fn is_reused(&self, is_secret: bool, name: &str) -> bool {
        self.lock().reused.contains(&(is_secret, name.to_owned()))
    }
}
