//! `skep down`.

use std::time::Duration;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    question::is_declined,
    session::Session,
};
use skep_ctl_operations::dry_run::DryRun;
use skep_input::duration::duration;
use skep_objects::labels::{self, COMPOSE};
use skep_stack::{is_path_volume, project_name};

use super::{files::ProjectOptions, memory::Memory, volumes};
use crate::stack::{files::invalid, list::services, remove::Removal};

const HEADING: &str = "Data";

/// Remove the stack of a Compose project, and keep its data
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep down
  skep down -p shop --volumes --keep-folders")]
pub struct Down {
    #[command(flatten)]
    project: ProjectOptions,
    /// Remove the volumes too, also those of mounted folders such as ./data
    #[arg(short, long, help_heading = HEADING)]
    volumes: bool,
    /// With --volumes, keep the data of mounted folders and files, as Compose does
    #[arg(long, help_heading = HEADING, requires = "volumes")]
    keep_folders: bool,
    /// Do not ask before the data of mounted folders is removed
    #[arg(short, long, help_heading = HEADING)]
    yes: bool,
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
        let mut spared = Vec::new();
        if self.volumes {
            volumes::check_removable(&session.connection, &stack).await?;
            spared = self.spared(&session.connection, &stack).await?;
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
            volumes::remove(&mut session, &stack, &services, spared, removal.is_dry_run).await?;
        }
        Ok(())
    }

    /// The volumes of the project's paths, if they stay. If not, the user is told and asked.
    async fn spared(&self, connection: &Connection, stack: &str) -> Result<Vec<String>, Failure> {
        let mut names = volumes::list(connection, stack).await?.names;
        names.retain(|name| is_path_volume(stack, name));
        if self.keep_folders || names.is_empty() {
            return Ok(names);
        }
        let memory = Memory::read(connection, stack, "").await?;
        let shown = |name: &String| {
            let mounts = memory.record().into_iter().flat_map(|record| &record.mounts);
            let own = mounts.filter(|mount| mount.source == *name && !mount.path.is_empty());
            let whole = own.min_by_key(|mount| mount.subpath.len());
            whole.map_or_else(|| format!("volume {name}"), |mount| mount.path.clone())
        };
        let text = format!(
            "--volumes also removes what the swarm has in {}, which Compose would keep; --keep-folders spares it",
            Vec::from_iter(names.iter().map(shown)).join(", ")
        );
        eprintln!("Warning: {}", one_line(&text));
        if !self.yes && !self.dry_run.is_asked() && is_declined("Remove it?")? {
            return Err(Failure::Invalid("aborted: nothing was removed".into()));
        }
        Ok(Vec::new())
    }
}
