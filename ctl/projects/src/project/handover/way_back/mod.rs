//! `skep down --to-compose`: gives a project back to `docker compose` on this machine.
//!
//! 1. `review` compares the services with the containers that Compose would create, and
//!    `features` lists what only Skep does for them.
//! 2. Give Compose the images, and remove the stack. Named volumes and paths in place are
//!    Compose's own, and need no copy.
//! 3. Copy the volumes of the project's paths back into its folder.
//! 4. Turn the shared `networks` that no service uses any more into bridges, and give the
//!    project's own `bridges` their subnets.
//! 5. Let Compose create the containers. Give them their host names and anonymous volumes.
//! 6. Remove the volumes that were copied, and start the containers, apart from those of scheduled
//!    jobs and stopped services.
//!
//! The swarm has all data until step 6. So after a failure, the command can be repeated. `skep up`
//! works too, unless a network was to be replaced.

mod bridges;
mod features;
mod host_names;
mod networks;
mod review;

use std::{collections::BTreeSet, path::PathBuf};

use skep_compose::{ComposeProject, Search, load_project, project_name};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::Stored as _,
    session::Session,
};
use skep_ctl_operations::task;
use skep_objects::{
    service::{autoscale::replicas, one_off::purpose_of_service},
    task::{created_at, state},
};
use skep_proto::{
    skep::ProjectRecord,
    swarmkit::{Service, Task, TaskState, list_tasks_request::Filters},
};

pub use self::networks::SharedNetwork;
use self::review::Reviewed;
use super::{
    compose_config::{ComposeCommand, Config},
    container::{self, ComposeContainer},
    copies::Copies,
    journal::{self, Journal, ReturnJournal},
    machine::Machine,
    options, own_files, refusal,
};
use crate::{
    project::{checkout, choice, in_place, stored_project::StoredProject, volumes},
    stack::{
        deployments,
        files::invalid,
        list::{of_stack, services},
        remove::Removal,
    },
};

pub struct WayBack {
    machine: Machine,
    project: ComposeProject,
    record: ProjectRecord,
    /// The services of the stack, without steps and one-off jobs. Empty after an interruption.
    services: Vec<Service>,
    /// The tasks of the stack.
    tasks: Vec<Task>,
    /// The journal of an interrupted command, which has compared the services and may have removed
    /// some.
    interrupted: Option<ReturnJournal>,
    profiles: Vec<String>,
    /// The first file from which Compose reads variables. It may not exist.
    env_file: PathBuf,
    copies: Copies,
    /// Compose as the user runs it, and with the stored variables that the project needs.
    plain_compose: ComposeCommand,
    compose: ComposeCommand,
    /// The containers that Compose has already, as after an interrupted adoption.
    old_containers: Vec<ComposeContainer>,
}

impl WayBack {
    /// Returns the name of the stack, which an adoption may have taken from Compose.
    pub async fn find_stack(connection: &Connection, search: &Search) -> Result<String, Failure> {
        let name = project_name(search);
        if !options::is_named(search) {
            let folder_id = checkout::folder_id_text(&options::folder(search));
            let own = name.as_deref().unwrap_or_default();
            let stored_project = StoredProject::read(connection, own, &folder_id).await?;
            if let Some(stack) = stored_project.stack_of_folder() {
                return Ok(stack.to_owned());
            }
        }
        name.map_err(invalid)
    }

    /// Reads the project, with the options of its last deployment.
    pub async fn new(
        connection: &Connection,
        given: &Search,
        stack: &str,
    ) -> Result<WayBack, Failure> {
        let stored_project = StoredProject::read(connection, stack, "").await?;
        let mut services = services(connection, stack).await?;
        services.retain(|service| purpose_of_service(service).is_none());
        if stored_project.record().is_none() && !services.is_empty() {
            return Err(refusal(format!(
                "the swarm has no record of the paths of {stack}; first run 'skep up' once"
            )));
        }
        let record = stored_project.record().cloned().unwrap_or_default();
        let record = ProjectRecord { stack: stack.to_owned(), ..record };

        let machine = Machine::find(connection).await?.ok_or_else(|| {
            refusal("--to-compose needs the Docker of a node; run it as root on the node that has the data, in the project's folder".into())
        })?;
        let labels = of_stack(stack).labels.into_iter().collect();
        let tasks = task::list(connection, Filters { labels, ..Default::default() }).await?;
        let interrupted = journal::read::<ReturnJournal>(&machine, stack).await?;
        let interrupted =
            interrupted.filter(|it| services.iter().all(|one| it.service_ids.contains(&one.id)));

        let mut search = given.clone();
        let remembered = record.options.clone().unwrap_or_default();
        options::take_from_record(&mut search, &remembered, &options::folder(given));
        search.source.stored = stored_project.variables();
        if project_name(&search).ok().as_deref() != Some(stack) {
            search.name = Some(stack.to_owned());
        }
        match &interrupted {
            _ if !given.source.profiles.is_empty() => {}
            Some(journal) => search.source.profiles.clone_from(&journal.profiles),
            None if services.is_empty() => search.source.profiles = remembered.profiles,
            None => {}
        }
        let active = services.iter().filter(|service| !has_completed(service, &tasks));
        options::activate_profiles(&mut search, &active.map(|it| it.name().into()).collect());
        options::print_added(given, &search, "the last 'skep up'");

        let project = load_project(&search).map_err(invalid)?;
        // This refuses another folder than that of a project in place.
        in_place::choose(connection, &project, &stored_project, None).await?;

        let mut variables = stored_project.variables();
        variables.retain(|name, _| record.stored_variables.contains(name));
        let plain_compose = ComposeCommand::new(&search, stack)?;
        Ok(WayBack {
            copies: Copies::read(connection, record.clone(), &search).await?,
            old_containers: container::of_project(&machine.containers, stack),
            compose: plain_compose.clone().with_variables(variables),
            plain_compose,
            interrupted,
            env_file: features::env_file(&search),
            profiles: search.source.profiles,
            tasks,
            machine,
            project,
            record,
            services,
        })
    }

    /// Gives the project back, or shows what that would do. `is_yes` accepts all differences.
    pub async fn run(
        &self,
        session: &mut Session,
        removal: &Removal,
        is_yes: bool,
    ) -> Result<(), Failure> {
        let stack = self.project.name();
        if self.services.is_empty() && self.end_early(session, removal.is_dry_run).await? {
            return Ok(());
        }
        if let Some(running) = self.old_containers.iter().find(|container| container.is_running()) {
            return Err(refusal(format!(
                "container {} of Compose runs already; to replace its data with that of the swarm, first run 'docker compose stop'",
                running.name()
            )));
        }

        let reviewed = self.review(&session.connection, is_yes, removal.is_dry_run).await?;
        if removal.is_dry_run {
            removal.remove_if_present(session, stack).await?;
            for part in self.copies.of_paths() {
                let line = format!("Would copy volume {} to {}", part.volume, part.path.display());
                session.output.line(one_line(&line))?;
            }
            let line = "Would create the containers with Docker Compose, and start them";
            return session.output.line(with_exceptions(line, &reviewed.unstarted));
        }

        self.prepare(&reviewed).await?;
        let service_ids = self.services.iter().map(|service| service.id.clone()).collect();
        let begun = ReturnJournal {
            service_ids,
            profiles: self.profiles.clone(),
            unstarted: reviewed.unstarted.clone(),
            networks: reviewed.networks.clone(),
        };
        journal::write(&self.machine, stack, &begun).await?;
        removal.remove_if_present(session, stack).await?;
        let copied = match self.hand_over(session, &reviewed).await {
            Ok(copied) => copied,
            Err(failure) => return Err(self.give_up(failure, &reviewed).await),
        };

        // If the copies stayed, a later `skep up` would run on the data of today.
        let left =
            Vec::from_iter(self.copies.names.iter().filter(|it| !copied.contains(*it)).cloned());
        volumes::remove_copies(session, stack, &left).await?;
        self.start(session, &left).await
    }

    /// Handles the cases in which Compose's containers have the current data already. Returns
    /// whether this is one.
    async fn end_early(&self, session: &mut Session, is_dry_run: bool) -> Result<bool, Failure> {
        let (stack, machine) = (self.project.name(), &self.machine);
        let mut adopted = self.old_containers.clone();
        adopted.retain(|it| it.is_running() || self.project.has_service(it.key()));
        if adopted.is_empty() {
            return Ok(false);
        }

        let adoption = Journal::read(machine, stack, &adopted).await?;
        let submitted = self.record.adoption.as_ref().map(|adoption| adoption.id);
        let has_copies = !self.copies.names.is_empty();

        match adoption {
            // No task has run since the adoption has stopped the containers.
            Some(journal) if submitted != Some(journal.id) && !is_dry_run => {
                volumes::remove_copies(session, stack, &[]).await?;
                journal.start(machine, stack, &adopted).await?;
                session.output.line("The containers of Compose run again, on their own data")?;
            }
            // An earlier command was interrupted when it had copied all data.
            None if self.interrupted.is_some()
                && !has_copies
                && !is_dry_run
                && adopted.iter().any(ComposeContainer::is_running) =>
            {
                self.start(session, &[]).await?;
            }
            None if self.interrupted.is_none() && !has_copies => {
                let line =
                    format!("Docker Compose has the project {stack} already, so nothing changes");
                session.output.line(one_line(&line))?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Does what takes time or can fail, while the services still run.
    async fn prepare(&self, reviewed: &Reviewed) -> Result<(), Failure> {
        reviewed.images.hold(&self.machine).await?;
        if !reviewed.images.to_build.is_empty() {
            let keys = reviewed.images.to_build.iter().map(String::as_str);
            self.compose.run(&Vec::from_iter(["build", "--"].into_iter().chain(keys))).await?;
        }
        for (container, payloads) in &reviewed.replaced {
            own_files::save(&self.machine, container, payloads).await?;
        }
        Ok(())
    }

    /// Copies the data and creates the containers. Returns the volumes that were copied.
    async fn hand_over(
        &self,
        session: &mut Session,
        reviewed: &Reviewed,
    ) -> Result<BTreeSet<String>, Failure> {
        let mut copied = BTreeSet::new();
        for part in self.copies.of_paths() {
            self.copies.copy_back(session, &part, true).await?;
            copied.insert(part.volume);
        }

        for network in &reviewed.networks {
            network.replace(&session.connection, &self.machine).await?;
        }
        self.machine.wait_for_free_names(self.project.name()).await;
        self.create_bridges().await?;
        reviewed.images.apply(&self.machine).await?;
        // Containers from an interrupted adoption refer to networks that are gone.
        self.compose.create(&reviewed.images.untagged).await?;
        reviewed.images.release(&self.machine).await;
        let created = self.containers().await?;
        for container in &created {
            self.keep_host_name(container, &created).await?;
        }

        // The anonymous volume of a new container has only the files of its image.
        for part in self.copies.of_containers(&self.containers().await?) {
            self.copies.copy_back(session, &part, !self.old_containers.is_empty()).await?;
            copied.insert(part.volume);
        }
        Ok(copied)
    }

    /// Removes the containers that this command has created, which would keep `skep up` out.
    async fn give_up(&self, failure: Failure, reviewed: &Reviewed) -> Failure {
        let remove = async {
            for container in self.containers().await? {
                self.machine.engine.delete(&format!("/containers/{}?v=1", container.id)).await?;
            }
            self.machine.remove_networks(self.project.name()).await
        };
        let can_deploy = self.old_containers.is_empty() && remove.await.is_ok();
        // Only this command connects the containers that have left a shared network.
        let other =
            if can_deploy && reviewed.networks.is_empty() { ", or run 'skep up'" } else { "" };
        eprintln!(
            "Warning: the project is down, and the swarm still has all its data; repeat the command{other}"
        );
        failure
    }

    /// Starts the containers. `left` has the volumes whose data no container has got.
    async fn start(&self, session: &mut Session, left: &[String]) -> Result<(), Failure> {
        let unstarted = self.start_containers().await.inspect_err(|_| {
            eprintln!(
                "Warning: Compose has the data now; remove the cause, and repeat the command"
            );
        })?;
        // The bridges have the kept subnets now.
        deployments::clear_with(&session.connection, self.project.name(), true).await?;
        journal::remove(&self.machine, self.project.name()).await?;

        if left.is_empty() {
            let line = "Docker Compose has started the project, on its current data";
            return session.output.line(with_exceptions(line, &unstarted));
        }
        eprintln!(
            "Warning: no container of Compose mounts these volumes, so they stay in the swarm: {}; 'skep volume export' writes one to a file",
            one_line(&left.join(", "))
        );
        session.output.line(with_exceptions("Docker Compose has started the project", &unstarted))
    }

    /// Runs `docker compose up`, and returns the keys of the services that it has left out.
    async fn start_containers(&self) -> Result<Vec<String>, Failure> {
        let config = self.compose.config().await?;
        let unstarted = self.unstarted(&config);
        let mut up = vec!["up", "--detach", "--no-recreate", "--pull", "never", "--no-build"];
        if !unstarted.is_empty() {
            let started = Vec::from_iter(config.keys().filter(|key| !unstarted.contains(key)));
            if started.is_empty() {
                return Ok(unstarted);
            }
            // Compose still keeps the order among the services that are named.
            up.extend(["--no-deps", "--"]);
            up.extend(started.into_iter().map(String::as_str));
        }
        self.compose.run(&up).await?;
        Ok(unstarted)
    }

    /// Returns the keys of the services that get containers, but must not start: scheduled jobs,
    /// and stopped services.
    fn unstarted(&self, config: &Config) -> Vec<String> {
        let mut keys = self.scheduled_keys(config);
        let is_stopped = |service: &&Service| service.spec.as_ref().and_then(replicas) == Some(0);
        let stopped = self.services.iter().filter(is_stopped);
        keys.extend(stopped.map(|it| choice::key(self.project.name(), it.name()).to_owned()));
        keys.extend(self.interrupted.iter().flat_map(|journal| journal.unstarted.clone()));

        let has_containers = |key: &&String| config.setup(key).replicas != Some(0);
        config.keys().filter(|key| keys.contains(*key)).filter(has_containers).cloned().collect()
    }

    /// Reads the containers that Compose has now for the active services.
    async fn containers(&self) -> Result<Vec<ComposeContainer>, Failure> {
        let all = self.machine.read_containers().await?;
        let mut own = container::of_project(&all, self.project.name());
        own.retain(|container| self.project.has_service(container.key()));
        Ok(own)
    }
}

/// Completes a line about the start of the project with the services that do not start.
fn with_exceptions(line: &str, unstarted: &[String]) -> String {
    if unstarted.is_empty() {
        return line.to_owned();
    }
    let keys = unstarted.join(", ");
    one_line(&format!("{line}. Scheduled jobs and stopped services do not start: {keys}"))
}

/// Whether the last task of a service has done its work. Its profile would let it run again.
fn has_completed(service: &Service, tasks: &[Task]) -> bool {
    let own = tasks.iter().filter(|task| task.service_id == service.id);
    own.max_by_key(|task| created_at(task))
        .is_some_and(|task| state(task) == TaskState::Complete as i32)
}
