//! `skep down`.

use std::{collections::BTreeSet, time::Duration};

use skep_compose::{
    Search, find_files, is_anonymous_volume, is_path_volume, load_project, project_name,
    service_name,
};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    question,
    session::Session,
};
use skep_ctl_operations::dry_run::DryRun;
use skep_deployer::content::listed;
use skep_input::duration::duration;
use skep_objects::labels::{self, COMPOSE};
use skep_proto::swarmkit::Service;

use super::{
    choice::key, files::ProjectOptions, handover::WayBack, stored_project::StoredProject,
    up::use_options_of_adoption, volumes,
};
use crate::stack::{files::invalid, list::services, remove::Removal};

const HEADING: &str = "Data";

/// Remove the stack of a Compose project, and keep its data
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep down
  skep down --to-compose
  skep down -p shop --volumes --keep-folders")]
pub struct Down {
    #[command(flatten)]
    project: ProjectOptions,
    /// Give the project and its current data back to Docker Compose on this machine, and start it
    #[arg(long, help_heading = HEADING, conflicts_with = "volumes")]
    to_compose: bool,
    /// Remove the volumes too, and ask whether to remove the data of mounted folders such as ./data
    #[arg(short, long, help_heading = HEADING)]
    volumes: bool,
    /// With --volumes, keep the data of mounted folders and files, as Compose does
    #[arg(long, help_heading = HEADING, requires = "volumes")]
    keep_folders: bool,
    /// Do not ask: remove the data of mounted folders, or accept the differences of --to-compose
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
    /// Compose takes services here, and `skep` names the right command.
    #[arg(hide = true)]
    services: Vec<String>,
}

impl Down {
    /// Removes the project. As in Compose, one that is not there is no error.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let search = self.project.search();
        let stack = if self.to_compose {
            WayBack::find_stack(&session.connection, &search).await?
        } else {
            project_name(&search).map_err(invalid)?
        };
        if let Some(key) = self.services.first() {
            return Err(Failure::Usage(one_line(&format!(
                "'skep down' removes the whole project; 'skep stop {key}' stops one service, and 'skep service rm {}' removes it",
                service_name(&stack, key)
            ))));
        }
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
            spared = self.spared(&session.connection, &stack, &services).await?;
        }
        let removal = Removal {
            is_dry_run: self.dry_run.is_asked(),
            is_detached: false,
            wait: self.wait,
            names_left_data: !self.volumes && !self.to_compose,
        };
        if self.to_compose {
            let way_back = WayBack::new(&session.connection, &search, &stack).await?;
            return way_back.run(&mut session, &removal, self.yes).await;
        }
        match removal.remove(&mut session, &stack).await {
            Err(Failure::NotFound { noun: "stack", .. }) => {
                eprintln!("Project {stack} has no services.")
            }
            removed => removed?,
        }
        if self.volumes {
            volumes::remove(&mut session, &stack, &services, spared, removal.is_dry_run).await?;
        } else {
            tell_where_data_is(&session.connection, &stack).await;
        }
        Ok(())
    }

    /// Returns the volumes that stay: external ones, those that the project no longer mounts, and
    /// those of its paths.
    async fn spared(
        &self,
        connection: &Connection,
        stack: &str,
        services: &[Service],
    ) -> Result<Vec<String>, Failure> {
        let stored_project = StoredProject::read(connection, stack, "").await?;
        let mut spared = external_in_files(self.project.search(), stack, &stored_project)?;
        let mut names = volumes::list(connection, stack).await?.names;
        names.retain(|name| !spared.contains(name));

        let known = volumes::of_last_deployment(stack, services, &stored_project);
        let is_dropped = |name: &&String| !known.contains(*name) && !volumes::is_copy(stack, name);
        for name in names.iter().filter(is_dropped) {
            let text = format!(
                "volume {name} stays, because the last deployment of {stack} does not mount it; see 'skep volume prune --stack {stack}'"
            );
            eprintln!("Note: {}", one_line(&text));
            spared.push(name.clone());
        }

        names.retain(|name| is_path_volume(stack, name));
        spared.extend(self.spared_paths(names, &stored_project)?);
        Ok(spared)
    }

    /// Returns `names`, the volumes of the project's paths, unless the user wants them removed.
    fn spared_paths(
        &self,
        names: Vec<String>,
        stored_project: &StoredProject,
    ) -> Result<Vec<String>, Failure> {
        if self.keep_folders || names.is_empty() {
            return Ok(names);
        }
        let shown = |name: &String| {
            let mounts = stored_project.record().into_iter().flat_map(|record| &record.mounts);
            let own = mounts.filter(|mount| mount.source == *name && !mount.path.is_empty());
            let whole = own.min_by_key(|mount| mount.subpath.len());
            whole.map_or_else(|| format!("volume {name}"), |mount| mount.path.clone())
        };
        let paths = one_line(&Vec::from_iter(names.iter().map(shown)).join(", "));

        let is_removed = if self.yes || self.dry_run.is_asked() {
            self.yes || question::can_be_accepted()
        } else {
            question::is_accepted(&format!(
                "Also remove what the swarm has in {paths}, which Compose would keep?"
            ))?
        };
        if is_removed {
            return Ok(Vec::new());
        }
        eprintln!("Note: the data of {paths} stays, as under Compose; --yes removes it too");
        Ok(names)
    }
}

/// Returns the volumes that the Compose files declare as external, if there are files. These may
/// be newer than the last deployment.
fn external_in_files(
    mut search: Search,
    stack: &str,
    stored_project: &StoredProject,
) -> Result<Vec<String>, Failure> {
    search.source.stored = stored_project.variables();
    use_options_of_adoption(&mut search, stored_project);
    search.name = Some(stack.to_owned());
    if find_files(&search).is_err() {
        return Ok(Vec::new());
    }
    load_project(&search).and_then(|project| project.external_volumes()).map_err(|error| {
        Failure::Invalid(one_line(&format!(
            "cannot tell which volumes are external: {error}; correct that, as for 'skep up', or go by the last deployment: 'cd / && skep down --volumes -p {stack}'"
        )))
    })
}

/// A plain `docker compose up` would run on the data from before the first `skep up`.
async fn tell_where_data_is(connection: &Connection, stack: &str) {
    let Ok(stored_project) = StoredProject::read(connection, stack, "").await else { return };
    let mut paths = BTreeSet::new();
    for mount in stored_project.record().into_iter().flat_map(|record| &record.mounts) {
        if mount.is_read_only {
            continue;
        } else if !mount.path.is_empty() {
            paths.insert(mount.path.clone());
        } else if is_anonymous_volume(stack, &mount.source) {
            paths.insert(format!("{}:{}", key(stack, &mount.service), mount.target));
        }
    }
    if !paths.is_empty() {
        let text = format!(
            "the current data of {} is in these volumes, where Docker Compose would not find it; 'skep down --to-compose' gives it back",
            listed(Vec::from_iter(paths), ", ")
        );
        eprintln!("Note: {}", one_line(&text));
    }
}
