//! What a swarm keeps of a project's files, so that they can be edited and deployed again without
//! the project's folder.
//!
//! `trace` notes what a project reads, and `edit` loads the kept files. A Compose file cannot hold
//! the content of a secret, so its text is kept whole.

mod edit;
mod trace;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use skep_proto::skep::{ProjectFiles, ReusedPayloads};

pub use self::{
    edit::{Edit, Edited},
    trace::Trace,
};
use crate::{
    Project,
    source::{NAME_VARIABLE, WORKING_FOLDER_VARIABLE, cleaned, relative, unkept_files},
};

/// The name under which the standard input is kept.
const STDIN_NAME: &str = "stdin.yaml";

/// Where the files of a project are, and which of its services are active.
#[derive(Clone)]
pub struct Layout {
    /// As they are opened.
    pub main_files: Vec<PathBuf>,
    /// The base of the relative paths in the files. Absolute.
    pub folder: PathBuf,
    /// The base of the paths that are opened. Absolute.
    pub working_folder: PathBuf,
    pub profiles: Vec<String>,
}

impl Layout {
    /// The path by which a file that was opened is kept.
    fn kept_path(&self, opened: &Path) -> String {
        if opened == Path::new("-") {
            return STDIN_NAME.to_owned();
        }
        let absolute = cleaned(&self.working_folder.join(opened));
        relative(&self.folder, &absolute).display().to_string()
    }
}

impl Project {
    /// The files as they were written, without the values of variables and secrets. Call it after
    /// the objects were built, which reads further files.
    pub fn kept_files(&self) -> ProjectFiles {
        let (layout, noted) = (&self.layout, self.trace.lock());
        let texts =
            noted.texts.iter().map(|(path, text)| (layout.kept_path(path), text.to_string()));
        // An edit gets these without the user.
        let is_supplied = |name: &&String| {
            *name == WORKING_FOLDER_VARIABLE || self.is_compose && *name == NAME_VARIABLE
        };
        let read = unkept_files(&self.tree).into_iter().filter(|path| self.file_system.has(path));
        let withheld = BTreeSet::from_iter(read.map(|path| layout.kept_path(&path)));
        ProjectFiles {
            is_compose: self.is_compose,
            folder: layout.folder.display().to_string(),
            working_folder: self.variables.peek(WORKING_FOLDER_VARIABLE).unwrap_or_default().into(),
            main_paths: layout.main_files.iter().map(|path| layout.kept_path(path)).collect(),
            texts: texts.collect(),
            profiles: layout.profiles.clone(),
            variables: noted.set.iter().filter(|name| !is_supplied(name)).cloned().collect(),
            withheld_paths: Vec::from_iter(withheld),
            payloads: noted.payloads.values().cloned().collect(),
            bound_paths: noted.bound_paths.values().cloned().collect(),
            built_images: noted.built_images.clone(),
            ..ProjectFiles::default()
        }
    }

    /// The secrets and configs that an edit has left as they are. Their objects have no data.
    pub fn reused_payloads(&self) -> Option<ReusedPayloads> {
        let (deployment, noted) = (self.file_system.edit()?.deployment, self.trace.lock());
        let names = |of_secrets: bool| {
            let of_kind = noted.reused.iter().filter(|(is_secret, _)| *is_secret == of_secrets);
            of_kind.map(|(_, name)| name.clone()).collect()
        };
        Some(ReusedPayloads { deployment, secrets: names(true), configs: names(false) })
    }

    /// The files of an edit that nothing has read, as after a mistyped path.
    pub fn unread_files(&self) -> Vec<String> {
        let Some(edit) = self.file_system.edit() else { return Vec::new() };
        let noted = self.trace.lock();
        let is_unread = |path: &&String| !noted.opened.contains(&edit.absolute(Path::new(path)));
        edit.files.keys().filter(is_unread).cloned().collect()
    }
}
