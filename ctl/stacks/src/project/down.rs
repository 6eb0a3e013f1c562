//! `skep down`.

use std::time::Duration;

use skep_ctl_base::{errors::Failure, session::Session};
use skep_ctl_operations::dry_run::DryRun;
use skep_input::duration::duration;
use skep_objects::labels::{self, COMPOSE};
use skep_stack::project_name;

use super::{files::ProjectOptions, volumes};
use crate::stack::{files::invalid, list::services, remove::Removal};

/// Remove the stack of a Compose project, and keep its data
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep down
  skep down -p shop --volumes")]
pub struct Down {
    #[command(flatten)]
    project: ProjectOptions,
    /// Remove the volumes of the project too
    #[arg(short, long)]
    volumes: bool,
    /// Accepted for scripts of Compose; all services of the stack are removed anyway
    #[arg(long, hide = true)]
    remove_orphans: bool,
    /// Timeout for tasks to stop; exit code 3 on timeout
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    dry_run: DryRun,
}

impl Down {
    /// Removes the project. As in Compose, one that is not there is no error.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let stack = project_name(&self.project.search()).map_err(invalid)?;
        // The name of a folder can be that of any stack by chance.
        let services = services(&session.connection, &stack).await?;
        if !services.is_empty() && !services.iter().any(|service| labels::has(service, COMPOSE)) {
            return Err(Failure::Invalid(format!(
                "stack {stack} was not made by 'skep up'; remove it with 'skep stack rm {stack}'"
            )));
        }
        if self.volumes {
            volumes::check_removable(&session.connection, &stack).await?;
        }
        let removal = Removal {
            is_dry_run: self.dry_run.is_asked(),
            is_detached: false,
            wait: self.wait,
            names_left_data: !self.volumes,
        };
        match removal.remove(&mut session, &stack).await {
            Err(Failure::NotFound { noun: "stack", .. }) => {
                eprintln!("Project {stack} has no services.")
            }
            removed => removed?,
        }
        if self.volumes {
            volumes::remove(&mut session, &stack, &services, removal.is_dry_run).await?;
        }
        Ok(())
    }
}
