//! The copy of a project's files that a swarm keeps, so that they can be edited and deployed again
//! without the project's folder.
//!
//! `trace` notes what a project reads, `values` collects what it has used, and `edit` loads the
//! kept files. `held` keeps the revisions of services that a deployment has left out.
//!
//! A Compose file cannot hold the content of a secret, so its text is kept whole.

mod edit;
mod held;
mod trace;
mod values;

use std::path::{Path, PathBuf};

use skep_proto::skep::{ProjectFiles, ReusedPayloads};

pub use self::{
    edit::{Edit, Edited},
    trace::Trace,
};
use crate::{
    Project,
    source::{
        FILES_VARIABLE, NAME_VARIABLE, PROFILES_VARIABLE, WORKING_FOLDER_VARIABLE, cleaned,
        relative,
    },
};

/// The name under which the standard input is kept.
const STDIN_NAME: &str = "stdin.yaml";

/// Where the files of a project are, and which of its services are active.
#[derive(Clone)]
pub struct Layout {
    /// The paths by which the main Compose files are opened.
    pub main_files: Vec<PathBuf>,
    /// The base of the relative paths in the files. Absolute.
    pub folder: PathBuf,
    /// The base of the paths that are opened. Absolute.
    pub working_folder: PathBuf,
    pub profiles: Vec<String>,
}

impl Layout {
    /// Converts the path by which a file was opened to the path under which it is kept, relative to
    /// the project's folder.
    pub fn kept_path(&self, opened: &Path) -> String {
        if opened == Path::new("-") {
            return STDIN_NAME.to_owned();
        }
        let absolute = cleaned(&self.working_folder.join(opened));
        relative(&self.folder, &absolute).display().to_string()
    }
}

impl Project {
    /// Collects the files as they were written and the values that they use, without the content of
    /// secrets. Call it after building the objects, because that reads further files.
    pub fn kept_files(&self) -> ProjectFiles {
        let hidden = self.hidden_values();
        let (layout, noted) = (&self.layout, self.trace.lock());
        let texts =
            noted.texts.iter().map(|(path, text)| (layout.kept_path(path), text.to_string()));
        // An edit gets these without the user.
        let is_supplied = |name: &&String| {
            [WORKING_FOLDER_VARIABLE, PROFILES_VARIABLE].contains(&name.as_str())
                || self.is_compose && [NAME_VARIABLE, FILES_VARIABLE].contains(&name.as_str())
        };
        ProjectFiles {
            is_compose: self.is_compose,
            folder: layout.folder.display().to_string(),
            working_folder: self.variables.peek(WORKING_FOLDER_VARIABLE).unwrap_or_default().into(),
            main_paths: layout.main_files.iter().map(|path| layout.kept_path(path)).collect(),
            texts: texts.collect(),
            profiles: layout.profiles.clone(),
            variables: noted.set.iter().filter(|name| !is_supplied(name)).cloned().collect(),
            withheld_paths: self.withheld_files().into_keys().collect(),
            payloads: noted.payloads.values().cloned().collect(),
            bound_paths: noted.bound_paths.values().cloned().collect(),
            built_images: noted.built_images.clone(),
            hidden: Some(hidden),
            stored_variables: noted.stored_variables(),
            own_paths: noted.own_paths.iter().map(|path| layout.kept_path(path)).collect(),
            held_services: self.unselected_services.keys().cloned().collect(),
            ..ProjectFiles::default()
        }
    }

    /// Lists the secrets and configs that an edit has left unchanged. Their objects have no data.
    /// Returns `None` if the project is not an edit.
    pub fn reused_payloads(&self) -> Option<ReusedPayloads> {
        let (deployment, noted) = (self.file_system.edit()?.deployment, self.trace.lock());
        let names = |of_secrets: bool| {
            let of_kind = noted.reused.iter().filter(|(is_secret, _)| *is_secret == of_secrets);
            of_kind.map(|(_, name)| name.clone()).collect()
        };
        Some(ReusedPayloads { deployment, secrets: names(true), configs: names(false) })
    }

    /// Lists the files of an edit that were never read, such as one with a mistyped path.
    pub fn unread_files(&self) -> Vec<String> {
        let Some(edit) = self.file_system.edit() else { return Vec::new() };
        let noted = self.trace.lock();
        let is_unread = |path: &&String| !noted.opened.contains(&edit.absolute(Path::new(path)));
        edit.files.keys().filter(is_unread).cloned().collect()
    }
}
