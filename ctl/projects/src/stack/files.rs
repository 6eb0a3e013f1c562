//! The Compose files that a command is given.

use std::{collections::BTreeMap, path::PathBuf};

use skep_compose::{Project, Source, grouped, load, load_uploaded};
use skep_ctl_base::{
    console::uploads,
    errors::{Failure, one_line},
    input::variables,
};
use skep_proto::skep::{ProjectFiles, VolumeFiles};

use super::messages::Messages;

const HEADING: &str = "Compose file";

/// Options that name files.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Files {
    /// Compose file; '-' reads standard input. Later files change earlier ones
    #[arg(
        short = 'c',
        short_alias = 'f',
        long = "compose-file",
        help_heading = HEADING,
        visible_alias = "file",
        value_name = "FILE",
        value_delimiter = ',',
        required = true
    )]
    files: Vec<PathBuf>,
    /// File with variables for the Compose file [default: .env beside it]
    #[arg(long, help_heading = HEADING, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Include services of this profile
    #[arg(long, help_heading = HEADING, value_name = "NAME")]
    profile: Vec<String>,
    /// Fail if the file has fields or labels that a swarm ignores
    #[arg(long, help_heading = HEADING)]
    pub strict: bool,
}

impl Files {
    pub(crate) fn only(file: PathBuf) -> Files {
        Files { files: vec![file], ..Files::default() }
    }

    /// Reads the files. Says which fields a swarm ignores.
    pub(crate) fn read(self) -> Result<Project, Failure> {
        let project = self.load(BTreeMap::new())?;
        self.check_notes(&project).map(|()| project)
    }

    /// `stored` has the variables of the stack.
    pub(super) fn load(&self, stored: BTreeMap<String, String>) -> Result<Project, Failure> {
        let source = Source {
            files: self.files.clone(),
            env_files: self.env_file.clone(),
            profiles: self.profile.clone(),
            stored,
            ..Source::default()
        };
        let project = match uploads() {
            Some(files) => load_uploaded(&source, files),
            None => load(&Source { env: variables(), ..source }),
        };
        project.map_err(invalid)
    }

    /// Prints the warnings, or fails for them.
    pub(super) fn check_notes(&self, project: &Project) -> Result<(), Failure> {
        if self.strict && !project.notes().is_empty() {
            let notes = project.notes().iter().map(|note| one_line(&note.to_string()));
            return Err(Failure::Several(notes.map(Failure::Invalid).collect()));
        }
        Messages::default().warn_of_all(warnings_of_files(project));
        Ok(())
    }
}

/// Returns the notes of the files, and names the profiles that they do not have.
pub fn warnings_of_files(project: &Project) -> Vec<String> {
    let notes = grouped(project.notes().iter().cloned()).into_iter().map(|note| note.to_string());
    let profiles = project.unused_profiles().iter();
    notes.chain(profiles.map(|name| format!("no service has the profile {name}"))).collect()
}

/// Collects the files that the swarm keeps for a project whose objects were built, with the fields
/// of `--ignore`. Also returns the warnings about unused and omitted files.
pub fn kept_files(
    project: &Project,
    ignored_fields: Vec<String>,
    volume_files: Vec<VolumeFiles>,
) -> (ProjectFiles, Vec<String>) {
    let unread = project.unread_files().into_iter();
    let mut warnings =
        Vec::from_iter(unread.map(|path| format!("the project does not use the file {path}")));
    let files = skep_deployer::files::within_limit(ProjectFiles {
        ignored_fields,
        volume_files,
        ..project.kept_files()
    });
    if let Some(why) = skep_deployer::files::omission(&files) {
        warnings.push(format!("the swarm does not keep the Compose files for later edits: {why}"));
    }
    (files, warnings)
}

/// Refuses the `option` that removes services if a profile may be mistyped.
pub fn check_prune(project: &Project, option: &str) -> Result<(), Failure> {
    let Some(profile) = project.unused_profiles().first() else { return Ok(()) };
    Err(Failure::Invalid(one_line(&format!(
        "{option} with the unknown profile {profile} could remove the wrong services; correct or omit the profile"
    ))))
}

/// Converts the error of a Compose file.
pub fn invalid(error: skep_compose::Error) -> Failure {
    Failure::Invalid(error.to_string())
}
