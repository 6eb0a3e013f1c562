//! `skep up --adopt`: takes over a project that runs under `docker compose` on this machine.
//!
//! 1. `review` compares the containers with the services that would replace them. Each warning of
//!    the deployment counts as a difference too.
//! 2. Stop the containers. The `journal` keeps what is needed to start them again.
//! 3. Deploy. The translation gets the host names and the anonymous volumes of the containers.
//! 4. After a success, remove the containers. After a failure, remove the stack, give the
//!    containers the data that it has written, and start them again.
//!
//! After an interruption, the same command continues with step 1, or with step 3 if the deployment
//! was submitted. If the stack may have run since, only `leftovers` remains to be done.

mod leftovers;
mod review;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use skep_compose::{AdoptedVolume, ComposeProject, Context, Search, service_name};
use skep_ctl_base::{
    connect::Connection,
    console::was_interrupted,
    errors::{Failure, one_line},
    input,
    session::Session,
};
use skep_deployer::content::listed;
use skep_objects::task::host_names::HostNames;
use skep_proto::skep::{ProjectRecord, project_record};

pub use self::{leftovers::Leftovers, review::Planned};
use super::{
    container::{self, ComposeContainer},
    copies::Copies,
    images,
    journal::{self, Journal},
    machine::Machine,
    neighbours::SKEP_SOCKET,
    own_files, refusal,
};
use crate::{
    project::{images::Images, in_place, stored_project::StoredProject, volumes},
    stack::remove::Removal,
};

/// Whether the user has agreed to an adoption.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Consent {
    Given,
    /// A person at a terminal can be asked.
    Ask,
    Missing,
}

pub struct Adoption {
    machine: Machine,
    stack: String,
    search: Search,
    folder: project_record::Folder,
    containers: Vec<ComposeContainer>,
    journal: Journal,
    /// Whether an interrupted command has submitted the deployment. The swarm then has the newest
    /// data.
    is_resumed: bool,
    /// Whether the containers may have stopped.
    has_begun: AtomicBool,
    /// The targets of each service's configs and secrets, which Compose copies into a container.
    payloads: OnceLock<BTreeMap<String, Vec<PathBuf>>>,
}

impl Adoption {
    /// Returns `None` if there is nothing to adopt. Without consent, containers of Compose are
    /// refused, also stopped ones: the services would start without their anonymous volumes.
    /// `is_deployed` says whether the stack had services before `stored_project` was read.
    pub async fn find(
        connection: &Connection,
        machine: &Machine,
        (project, search): (&ComposeProject, &Search),
        (stored_project, is_deployed): (&StoredProject, bool),
        consent: Consent,
    ) -> Result<Option<Adoption>, Failure> {
        let stack = project.name();
        let mut containers = container::of_project(&machine.containers, stack);
        containers
            .retain(|container| container.is_running() || project.has_service(container.key()));
        let interrupted = Journal::read(machine, stack, &containers).await?;
        if containers.is_empty() {
            return Ok(None);
        }

        let networks = machine.networks(stack).await?;
        let recorded = stored_project.record().and_then(|record| record.adoption.as_ref());
        let submitted =
            recorded.filter(|it| interrupted.as_ref().is_some_and(|journal| journal.id == it.id));
        // A container is missing if the deployment has succeeded, and their removal has begun.
        let is_untouched = networks.is_empty()
            && !containers.iter().any(ComposeContainer::is_running)
            && interrupted.as_ref().is_some_and(|journal| journal.has_only(&containers));
        let is_resumed = is_untouched && submitted.is_some_and(|adoption| adoption.is_under_way);
        if !is_resumed && is_deployed {
            return Ok(None);
        }
        // No task has written to the copies of an adoption that has submitted nothing.
        if !is_resumed && (interrupted.is_none() || submitted.is_some()) {
            refuse_second_version(connection, machine, stack).await?;
        }

        let adoption = Adoption {
            journal: match interrupted {
                Some(journal) if is_resumed => journal,
                interrupted => Journal::new(&containers, networks, interrupted),
            },
            machine: machine.clone(),
            stack: stack.to_owned(),
            search: search.clone(),
            folder: project_record::Folder {
                hostname: machine.hostname().to_owned(),
                ..in_place::this_folder(project)?
            },
            containers,
            is_resumed,
            has_begun: is_resumed.into(),
            payloads: OnceLock::new(),
        };
        adoption.check_consent(project, consent)?;
        Ok(Some(adoption))
    }

    fn check_consent(&self, project: &ComposeProject, consent: Consent) -> Result<(), Failure> {
        let how = if project.has_own_paths() {
            "'skep up --adopt --in-place', which leaves the project's folders where they are, or 'skep up --adopt', which copies them into volumes"
        } else {
            "'skep up --adopt'"
        };
        let declined = refusal(format!(
            "Docker Compose has containers of {} on this machine. To replace them and keep their data, run {how}. After 'docker compose down', only named volumes would keep theirs",
            self.stack
        ));
        if consent == Consent::Missing {
            return Err(declined);
        }

        if let Some(other) = self.containers.iter().find(|it| !project.has_service(it.key())) {
            return Err(refusal(format!(
                "container {0} would not be replaced, because the files have no active service {1}; name its file or its profile, run the command in {2}, where Compose has started it, or first run 'docker stop {0}'",
                other.name(),
                other.key(),
                other.project_folder().display()
            )));
        }
        if consent == Consent::Given {
            return Ok(());
        }

        let (stack, names) = (one_line(&self.stack), self.names());
        eprintln!("Docker Compose has containers of {stack} on this machine: {names}.");
        eprintln!(
            "Skep can stop them, take over their volumes, and remove them when its own run. If that fails, they start again."
        );
        if input::confirmed("Adopt the project? [y/N] ")? { Ok(()) } else { Err(declined) }
    }

    fn names(&self) -> String {
        names(&self.containers)
    }

    /// Whether the containers may have stopped.
    pub fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::Relaxed)
    }

    /// Tells the translation what the services keep of the containers.
    pub fn prepare(&self, context: &mut Context) {
        if !self.is_resumed {
            // The containers count, and nothing that the swarm remembers of an earlier deployment.
            context.volumes.retain(|name| !volumes::is_copy(&self.stack, name));
            context.volume_files.iter_mut().for_each(BTreeMap::clear);
            context.record =
                ProjectRecord { salt: context.record.salt.clone(), ..Default::default() };
        }

        let mut record = project_record::Adoption {
            id: self.journal.id,
            is_under_way: true,
            folder: Some(self.folder.clone()),
            subnets: self.journal.subnets(),
            ..Default::default()
        };
        let mut host_names = BTreeMap::<String, HostNames>::new();
        for container in &self.containers {
            let service = service_name(&self.stack, container.key());
            let names = &mut record.containers.entry(service.clone()).or_default().names;
            names.push(container.name().to_owned());
            let of_service = host_names.entry(service).or_default();
            of_service.0.insert(container.number(), container.config.hostname.clone());
        }
        context.record.adoption = Some(record);
        context.host_names = host_names;
        context.adopted = Some(self.volumes());
    }

    fn volumes(&self) -> Vec<AdoptedVolume> {
        let mut volumes = Vec::new();
        for container in &self.containers {
            volumes.extend(container.anonymous_volumes().map(|(target, folder)| AdoptedVolume {
                service: service_name(&self.stack, container.key()),
                slot: container.number(),
                target: target.to_owned(),
                folder,
            }));
        }
        volumes
    }

    /// Returns the IDs of the containers' images that still exist, by the keys of their services.
    pub async fn image_ids(&self) -> Result<BTreeMap<String, String>, Failure> {
        let mut ids = BTreeMap::new();
        for container in &self.containers {
            if self.machine.image(&container.image_id).await?.is_some() {
                ids.insert(container.key().to_owned(), container.image_id.as_str().to_owned());
            }
        }
        Ok(ids)
    }

    /// Lets each name of an image mean the image that its containers have.
    pub async fn pin_images(&self, all: &mut Images) -> Result<(), Failure> {
        let mut names = BTreeMap::new();
        for container in &self.containers {
            let service = service_name(&self.stack, container.key());
            for image in all.of_services.iter().filter(|image| image.service == service) {
                names.entry(image.name.clone()).or_insert(container);
            }
        }
        for (name, container) in names {
            images::pin(&self.machine, container, &name, all).await?;
        }
        Ok(())
    }

    /// Stops the containers.
    pub async fn stop(&self, session: &mut Session) -> Result<(), Failure> {
        // Compose may have changed the data since an interrupted adoption has copied it.
        volumes::remove_copies(session, &self.stack, &[]).await?;
        self.has_begun.store(true, Ordering::Relaxed);
        eprintln!("Stopping {}; after an interruption, repeat the command", self.names());
        self.journal.stop(&self.machine, &self.stack, &self.containers).await
    }

    /// Completes or undoes the adoption, after a deployment with this outcome.
    pub async fn end(
        &self,
        session: &mut Session,
        outcome: Result<(), Failure>,
    ) -> Result<(), Failure> {
        if !self.has_begun() {
            return outcome;
        }
        let Err(failure) = outcome else { return self.complete().await };
        let advice = "'skep down --to-compose' returns the project to Compose";
        if was_interrupted() {
            eprintln!("Warning: the containers of Compose stay stopped; {advice}");
            return Err(failure);
        }

        eprintln!("The adoption has failed, so the project returns to Compose.");
        match self.undo(session).await {
            Ok(()) => eprintln!("The containers of Compose run again, on the current data."),
            Err(why) => eprintln!("Warning: the return to Compose has failed: {why}; {advice}"),
        }
        Err(match failure {
            // Its advice is about a stack that is gone.
            Failure::Deployment { cause, .. } => Failure::Rollout(cause),
            other => other,
        })
    }

    /// Removes the containers, and says what has changed for the user.
    async fn complete(&self) -> Result<(), Failure> {
        for container in &self.containers {
            let payloads = self.payloads.get().and_then(|all| all.get(container.key()));
            remove(&self.machine, container, payloads.map_or(&[], Vec::as_slice)).await?;
        }
        journal::remove(&self.machine, &self.stack).await?;

        let mut inactive = container::of_project(&self.machine.containers, &self.stack);
        inactive
            .retain(|other| self.containers.iter().all(|it| it.id.as_str() != other.id.as_str()));
        if !inactive.is_empty() {
            eprintln!(
                "Note: these stopped containers of Compose stay, because their services are not active: {}",
                names(&inactive)
            );
        }
        eprintln!(
            "Note: services still reach each other as {}. 'docker exec', 'logs' and 'cp' know these names only through Skep's socket, so give each script that uses them DOCKER_HOST={SKEP_SOCKET}",
            self.names()
        );
        let stack = one_line(&self.stack);
        if self.search.name.is_some() {
            eprintln!("Note: as under Compose, each command for this project needs -p {stack}");
            eprintln!("Adopted {stack}; 'skep down --to-compose -p {stack}' gives it back");
        } else {
            eprintln!("Adopted {stack}; 'skep down --to-compose' gives it back");
        }
        Ok(())
    }

    async fn undo(&self, session: &mut Session) -> Result<(), Failure> {
        let stored_project = StoredProject::read(&session.connection, &self.stack, "").await?;
        let is_own = |record: &&ProjectRecord| {
            record.adoption.as_ref().is_some_and(|adoption| adoption.id == self.journal.id)
        };
        let mut copies = None;
        if let Some(record) = stored_project.record().filter(is_own) {
            let mut record = record.clone();
            let written = record.mounts.iter().filter(|mount| !mount.is_read_only);
            let written = Vec::from_iter(written.map(|mount| mount.source.clone()));
            record.mounts.retain(|mount| written.contains(&mount.source));
            let found = Copies::read(&session.connection, record, &self.search).await?;
            found.check(&session.connection, &self.machine).await?;
            copies = Some(found);
        }

        // No container may start while a task can still write to its data.
        Removal::WHOLE.remove_if_present(session, &self.stack).await?;
        if let Some(copies) = copies {
            for part in copies.of_paths().into_iter().chain(copies.of_containers(&self.containers))
            {
                copies.copy_back(session, &part, true).await?;
            }
        }
        volumes::remove_copies(session, &self.stack, &[]).await?;
        self.journal.start(&self.machine, &self.stack, &self.containers).await
    }
}

fn names(containers: &[ComposeContainer]) -> String {
    let names = containers.iter().map(|container| container.name().to_owned());
    one_line(&listed(names.collect(), ", "))
}

/// Removes a stopped container. Its anonymous volumes stay, with the earlier data. `payloads` are
/// the targets of its configs and secrets.
async fn remove(
    machine: &Machine,
    container: &ComposeContainer,
    payloads: &[PathBuf],
) -> Result<(), Failure> {
    own_files::save(machine, container, payloads).await?;
    Ok(machine.engine.delete(&format!("/containers/{}", container.id)).await?)
}

/// Refuses if the swarm has data of the project, which may be newer than that of Compose.
async fn refuse_second_version(
    connection: &Connection,
    machine: &Machine,
    stack: &str,
) -> Result<(), Failure> {
    let copies = volumes::copies(connection, stack).await?;
    if copies.is_empty() {
        return Ok(());
    }
    Err(refusal(format!(
        "the swarm has data of {stack} from an earlier deployment, and so has Compose. To use the swarm's data, run 'docker compose stop' and 'skep down --to-compose', which moves Compose's files to a new folder. To use Compose's data, run 'skep volume unpin VOLUME' and 'skep volume rm --node {} VOLUME' for {}. Then adopt the project",
        machine.hostname(),
        copies.join(", ")
    )))
}
