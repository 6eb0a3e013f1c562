//! Loads the kept files of a deployment, with the user's changes. Nothing of this machine is read.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use prost::bytes::Bytes;
use skep_proto::skep::{BoundPath, ProjectFiles};

use super::{Trace, values::variable_digest};
use crate::{
    ComposeProject, Error, Project, Search, Selection, Source,
    source::{
        ENV_FILE, FileSystem, Values, WORKING_FOLDER_VARIABLE, cleaned, load_from,
        load_project_from, unkept_files,
    },
};

/// The name of [`Edit::variables`] in errors. No field of a file can mean it.
const VARIABLES_NAME: &str = "(variables)";
/// Stands for a file with the kept values of the main project.
const KEPT_NAME: &str = "(kept variables)";

/// The files of a deployment, and what the user supplies. It does not implement `Debug`, because
/// that may be secret.
#[derive(Clone, Default)]
pub struct Edit {
    /// The number of the deployment.
    pub deployment: u64,
    pub kept: ProjectFiles,
    /// Files that replace kept ones or were not kept, by their paths in the project.
    pub files: BTreeMap<String, Bytes>,
    /// The values of variables, written as in `.env`.
    pub variables: Option<Bytes>,
    /// The variables that the swarm has for the stack now.
    pub stored: BTreeMap<String, String>,
}

/// An edited project, with the meaning that its deployment had.
pub enum Edited {
    Stack(Box<Project>),
    Compose(Box<ComposeProject>),
}

impl Edit {
    /// Reads the files for the stack of this name.
    pub fn load(self, stack: &str) -> Result<Edited, Error> {
        let (held, unedited) = (self.kept.held_services.clone(), self.unedited());
        let loaded = self.load_without(stack, held.clone())?;
        if let Edited::Compose(edited) = &loaded
            && !held.is_empty()
            && let Ok(Edited::Compose(unedited)) = unedited.load_without(stack, held)
        {
            super::held::check_unchanged(edited.files(), unedited.files())?;
        }
        Ok(loaded)
    }

    /// Returns the same edit without the user's changes.
    fn unedited(&self) -> Edit {
        Edit { files: BTreeMap::new(), variables: None, ..self.clone() }
    }

    /// Reads the files, and leaves out the services with these keys.
    pub(super) fn load_without(self, stack: &str, held: Vec<String>) -> Result<Edited, Error> {
        let (edit, trace) = (Arc::new(self), Trace::default());
        let (source, file_system) =
            (edit.source(), FileSystem::Edited(edit.clone(), trace.clone()));
        let loaded = if edit.kept.is_compose {
            let search = Search { source, name: Some(stack.to_owned()), ..Search::default() };
            load_project_from(&search, &Selection { held, ..Selection::default() }, file_system)
                .map(|it| Edited::Compose(Box::new(it)))
        } else {
            load_from(&source, file_system).map(|it| Edited::Stack(Box::new(it)))
        };
        // A variable without its value is the likely cause of any other error.
        edit.check_variables(&trace)?;
        let loaded = loaded?;
        edit.check_files(match &loaded {
            Edited::Stack(project) => project,
            Edited::Compose(project) => project.files(),
        })?;
        Ok(loaded)
    }

    fn source(&self) -> Source {
        let mut env = BTreeMap::new();
        if !self.kept.working_folder.is_empty() {
            env.insert(WORKING_FOLDER_VARIABLE.to_owned(), self.kept.working_folder.clone());
        }
        let mut env_files = vec![PathBuf::from(KEPT_NAME)];
        env_files.extend(self.supplied(ENV_FILE.as_ref()).map(|_| ENV_FILE.into()));
        env_files.extend(self.variables.as_ref().map(|_| VARIABLES_NAME.into()));
        // A secret that came from the shell or a file keeps its content.
        let mut stored = self.stored.clone();
        for origin in &self.kept.payloads {
            let name = &origin.variable;
            if !self.kept.stored_variables.contains(name) && !self.was_stored_since(name) {
                stored.remove(name);
            }
        }
        Source {
            files: self.kept.main_paths.iter().map(PathBuf::from).collect(),
            folder: Some(self.absolute(Path::new(""))),
            env,
            env_files,
            stored,
            profiles: self.kept.profiles.clone(),
        }
    }

    /// Refuses if a variable that had a value would be empty, or fall back to its default.
    pub(crate) fn check_variables(&self, trace: &Trace) -> Result<(), Error> {
        let noted = trace.lock();
        // Whoever has removed a stored variable wants it unset.
        let names =
            self.kept.variables.iter().filter(|name| !self.kept.stored_variables.contains(name));
        let missing =
            names.filter(|name| noted.unset.contains(*name) && !noted.set.contains(*name));
        let missing = Vec::from_iter(missing.map(String::as_str)).join(", ");
        if missing.is_empty() {
            return Ok(());
        }
        let cause = format!(
            "these variables need values: {missing}; those of deployment {} were not kept",
            self.deployment
        );
        Err(Error::in_file("", cause))
    }

    /// A file with `required: false` would otherwise be left out without a word.
    fn check_files(&self, project: &Project) -> Result<(), Error> {
        let named = Vec::from_iter(unkept_files(&project.tree).iter().map(|it| self.absolute(it)));
        let missing = self.kept.withheld_paths.iter().map(String::as_str).filter(|path| {
            named.contains(&self.absolute(path.as_ref())) && self.content(path.as_ref()).is_none()
        });
        let missing = Vec::from_iter(missing).join(", ");
        if missing.is_empty() {
            return Ok(());
        }
        Err(Error::in_file("", format!("these files were not kept, so supply them: {missing}")))
    }

    pub(crate) fn absolute(&self, path: &Path) -> PathBuf {
        cleaned(&Path::new("/").join(&self.kept.folder).join(path))
    }

    /// Returns the content that the user has supplied for a path, or else the content that was
    /// kept.
    pub(crate) fn content(&self, path: &Path) -> Option<Bytes> {
        if path == Path::new(VARIABLES_NAME) {
            return self.variables.clone();
        }
        let hidden = self.kept.hidden.as_ref();
        let text = || Some(self.find(&self.kept.texts, path)?.clone().into());
        let withheld = || self.find(&hidden?.files, path).cloned();
        // An env file has no kept text, only the values that were used, so it reads as empty.
        let has_values = path == Path::new(KEPT_NAME) || self.values_of(path).is_some();
        self.supplied(path).or_else(text).or_else(withheld).or(has_values.then(Bytes::new))
    }

    /// Returns the values that the deployment read from the variable file at `path`, and that still
    /// apply.
    pub(crate) fn kept_values(&self, path: &Path) -> Values {
        let mut values = self.values_of(path).cloned().unwrap_or_default();
        values.retain(|name, _| !self.was_stored_since(name));
        values
    }

    /// Returns whether a variable has got a stored value since the deployment. That is the user's
    /// latest word, so it replaces the kept one.
    fn was_stored_since(&self, name: &str) -> bool {
        let overridden = self.kept.hidden.as_ref().and_then(|hidden| hidden.overridden.as_ref());
        self.stored.get(name).zip(overridden).is_some_and(|(value, overridden)| {
            overridden.by_name.get(name) != Some(&variable_digest(name, value))
        })
    }

    fn values_of(&self, path: &Path) -> Option<&Values> {
        let all = &self.kept.hidden.as_ref()?.variables;
        let found = if path == Path::new(KEPT_NAME) { all.get("") } else { self.find(all, path) };
        Some(&found?.values)
    }

    fn supplied(&self, path: &Path) -> Option<Bytes> {
        self.find(&self.files, path).cloned()
    }

    fn find<'m, T>(&self, by_path: &'m BTreeMap<String, T>, path: &Path) -> Option<&'m T> {
        let wanted = self.absolute(path);
        let is_wanted = |path: &String| !path.is_empty() && self.absolute(path.as_ref()) == wanted;
        by_path.iter().find(|(path, _)| is_wanted(path)).map(|(_, found)| found)
    }

    /// Returns how the deployment translated a bind-mounted path.
    pub(crate) fn bound_path(&self, relative: &Path) -> Option<&BoundPath> {
        self.kept.bound_paths.iter().find(|bound| Path::new(&bound.path) == relative)
    }
}
