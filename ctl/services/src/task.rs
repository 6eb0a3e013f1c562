//! `skep task`: read-only, since tasks are managed through their services.

use clap::Subcommand;
use skep_ctl_base::{
    errors::Failure, name_arg::NameArg, output::InspectOptions, session::Session, stored,
};
use skep_ctl_operations::task::{Listing, print, resolve};
use skep_docker_json as shapes;
use skep_proto::swarmkit::list_tasks_request::Filters;

/// The commands of `skep task`.
#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(alias = "list")]
    Ls(List),
    Inspect(Inspect),
}

/// List tasks of all services, finished ones included
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep task ls --filter state=failed --no-trunc")]
pub struct List {
    #[command(flatten)]
    listing: Listing,
}

/// Show details of tasks
#[derive(Debug, clap::Args)]
pub struct Inspect {
    /// IDs or ID prefixes
    #[arg(required = true, add = NameArg::OF_GROUP)]
    tasks: Vec<String>,
    #[command(flatten)]
    options: InspectOptions,
}

/// Runs a command of `skep task`.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Ls(list) => print(Filters::default(), list.listing, session).await,
        Command::Inspect(inspect) => inspect.run(session).await,
    }
}

impl Inspect {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let mut found = Vec::new();
        let mut failures = Vec::new();
        for given in &self.tasks {
            match resolve(&session.connection, given).await {
                Ok(Some(task)) => found.push(shapes::inspect::task(&task)),
                Ok(None) => {
                    failures.push(Failure::NotFound { noun: "task", name: given.clone() });
                }
                Err(failure) => failures.push(failure),
            }
        }
        session.output.inspect(&found, &self.options)?;
        stored::all_done(failures)
    }
}
