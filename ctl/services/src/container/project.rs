//! The services of a Compose project, by their names in its file.

use std::path::PathBuf;

use skep_compose::{Search, Source, project_name, service_name};
use skep_ctl_base::{
    connect::Connection,
    console::is_captured,
    errors::{Failure, one_line},
    input::variables,
    resolve::named,
};
use skep_objects::labels;
use skep_proto::swarmkit::Service;

const HEADING: &str = "Project";

/// The options that name a deployed project. It takes all that `skep up` does, so that one prefix
/// fits each command.
#[derive(Debug, Default, PartialEq, clap::Args)]
pub struct ProjectChoice {
    /// Name of the project or stack [default: that of the Compose file in this folder]
    #[arg(short, long, help_heading = HEADING, value_name = "NAME")]
    project_name: Option<String>,
    /// Compose file that gives the name
    #[arg(long = "file", help_heading = HEADING, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Folder that gives the name
    #[arg(long, hide = true)]
    project_directory: Option<PathBuf>,
    /// File with variables that give the name
    #[arg(long, hide = true)]
    env_file: Vec<PathBuf>,
    /// Accepted for scripts of Compose; all deployed services count
    #[arg(long, hide = true)]
    profile: Vec<String>,
}

impl ProjectChoice {
    /// Creates the choice for a command that has its own spelling of these options.
    pub fn new(project_name: Option<String>, files: Vec<PathBuf>) -> ProjectChoice {
        ProjectChoice { project_name, files, ..ProjectChoice::default() }
    }

    /// Determines the name of the project's stack.
    pub fn stack(&self) -> Result<String, Failure> {
        match &self.project_name {
            Some(name) => Ok(name.clone()),
            None if is_captured() => Err(Failure::Usage("name the project with -p".into())),
            None => project_name(&self.search()).map_err(|error| {
                Failure::Invalid(one_line(&format!(
                    "{error}. Without a file, name the project with -p; see 'skep stack ls'"
                )))
            }),
        }
    }

    /// Returns the search for the project's files.
    pub fn search(&self) -> Search {
        let source = Source {
            files: self.files.clone(),
            folder: self.project_directory.clone(),
            env_files: self.env_file.clone(),
            profiles: self.profile.clone(),
            ..search().source
        };
        Search { source, name: self.project_name.clone(), ..Search::default() }
    }

    /// Whether the user has given any of the options.
    pub fn is_given(&self) -> bool {
        *self != ProjectChoice::default()
    }

    /// Finds the service with this key in the Compose file. If the user has named the project, it
    /// must have the service, because the name could otherwise match a service of another project.
    pub async fn service(
        &self,
        connection: &Connection,
        key: &str,
    ) -> Result<Option<Service>, Failure> {
        if !self.is_given() {
            return service(connection, key).await;
        }
        let stack = self.stack()?;
        let missing = || {
            Failure::Invalid(one_line(&format!(
                "project {stack} has no deployed service {key}; see 'skep ps -p {stack}'. One with a \
                 profile needs 'skep up --profile NAME' first"
            )))
        };
        of_stack(connection, &stack, key).await?.ok_or_else(missing).map(Some)
    }
}

/// Finds the service with this key in the project of the working directory. Returns `None` if there
/// is no such service, or no project.
pub async fn service(connection: &Connection, key: &str) -> Result<Option<Service>, Failure> {
    let project = (!is_captured()).then(|| project_name(&search()).ok()).flatten();
    let Some(project) = project else { return Ok(None) };
    of_stack(connection, &project, key).await
}

async fn of_stack(
    connection: &Connection,
    stack: &str,
    key: &str,
) -> Result<Option<Service>, Failure> {
    let service = named::<Service>(connection, &service_name(stack, key)).await?;
    Ok(service.filter(|service| labels::stack(service) == Some(stack)))
}

fn search() -> Search {
    Search { source: Source { env: variables(), ..Source::default() }, ..Search::default() }
}
