//! Loads the kept files of a deployment, with the user's changes. Nothing of this machine is read.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use prost::bytes::Bytes;
use skep_proto::skep::{BoundPath, ProjectFiles};

use super::Trace;
use crate::{
    ComposeProject, Error, Project, Search, Source,
    source::{
        ENV_FILE, FileSystem, WORKING_FOLDER_VARIABLE, cleaned, load_from, load_project_from,
        unkept_files,
    },
};

/// The name of [`Edit::variables`] in errors. No field of a file can mean it.
const VARIABLES_NAME: &str = "(variables)";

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
}

/// An edited project, with the meaning that its deployment had.
pub enum Edited {
    Stack(Box<Project>),
    Compose(Box<ComposeProject>),
}

impl Edit {
    /// Reads the files for the stack of this name.
    pub fn load(self, stack: &str) -> Result<Edited, Error> {
        let (edit, trace) = (Arc::new(self), Trace::default());
        let (source, file_system) =
            (edit.source(), FileSystem::Edited(edit.clone(), trace.clone()));
        let loaded = if edit.kept.is_compose {
            let search = Search { source, name: Some(stack.to_owned()), ..Search::default() };
            load_project_from(&search, file_system).map(|it| Edited::Compose(Box::new(it)))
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
        let env_files = [ENV_FILE, VARIABLES_NAME].map(PathBuf::from);
        Source {
            files: self.kept.main_paths.iter().map(PathBuf::from).collect(),
            folder: Some(self.absolute(Path::new(""))),
            env,
            env_files: env_files.into_iter().filter(|path| self.content(path).is_some()).collect(),
            profiles: self.kept.profiles.clone(),
        }
    }

    /// Refuses if a variable that had a value would be empty, or fall back to its default.
    pub(crate) fn check_variables(&self, trace: &Trace) -> Result<(), Error> {
        let noted = trace.lock();
        let names = self.kept.variables.iter();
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

    /// What the user has supplied for a path, or else what was kept.
    pub(crate) fn content(&self, path: &Path) -> Option<Bytes> {
        if path == Path::new(VARIABLES_NAME) {
            return self.variables.clone();
        }
        let wanted = self.absolute(path);
        let is_wanted = |path: &String| self.absolute(path.as_ref()) == wanted;
        let supplied = self.files.iter().find(|(path, _)| is_wanted(path));
        let kept = || self.kept.texts.iter().find(|(path, _)| is_wanted(path));
        supplied.map(|(_, data)| data.clone()).or_else(|| Some(kept()?.1.clone().into()))
    }

    /// What the deployment has made of a path that was mounted.
    pub(crate) fn bound_path(&self, relative: &Path) -> Option<&BoundPath> {
        self.kept.bound_paths.iter().find(|bound| Path::new(&bound.path) == relative)
    }
}
