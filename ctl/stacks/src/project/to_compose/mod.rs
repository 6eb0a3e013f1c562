//! `skep down --to-compose`: gives a project back to `docker compose` on this machine.
//!
//! 1. Check that the data is here, and give Compose the images that the services run.
//! 2. Remove the stack. Named volumes and paths in place are Compose's own, and need no copy.
//! 3. Copy the volumes of the project's paths back into its folder.
//! 4. Let Compose create the containers. Give them their host names and anonymous volumes.
//! 5. Remove the volumes that were copied, and start the containers.
//!
//! The swarm has all data until step 5. So after a failure, the command can be repeated, and
//! `skep up` works too.

mod folders;

use std::{collections::BTreeMap, ffi::OsString, path::Path};

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    session::Session,
};
use skep_ctl_images::Compose;
use skep_objects::{host_names::HostNames, names, swarm_images::has_registry};
use skep_proto::{
    skep::{ListLocalVolumesRequest, ProjectRecord, local_volume::State},
    swarmkit::Service,
};
use skep_resources::image_updates::image_of;
use skep_shapes::image::ImageReference;
use skep_stack::{ComposeProject, cleaned, is_anonymous_volume, load_project, service_name};

use self::folders::Part;
use super::{
    containers::{Container, Machine, items, text},
    files::ProjectOptions,
    stored_project::StoredProject,
    volumes,
};
use crate::stack::{files::invalid, list::services, remove::Removal};

const SLOT: &str = "{{.Task.Slot}}";

pub struct Return {
    machine: Machine,
    project: ComposeProject,
    stored_project: StoredProject,
    record: ProjectRecord,
    /// Those that tell Compose where the project is.
    arguments: Vec<OsString>,
    /// The volumes that stand for paths and anonymous volumes, and have data.
    copies: Vec<String>,
    /// Those that Compose has already, as after an interrupted adoption.
    old_containers: Vec<Container>,
}

impl Return {
    /// Refuses what would fail after the stack is gone. It changes nothing.
    pub async fn check(
        connection: &Connection,
        options: &ProjectOptions,
        stack: &str,
    ) -> Result<Return, Failure> {
        let refuse = |text: String| Failure::Invalid(one_line(&text));
        let stored_project = StoredProject::read(connection, stack, "").await?;
        let mut search = options.search();
        search.source.stored = stored_project.variables();
        let project = load_project(&search).map_err(invalid)?;
        let machine = Machine::find(connection).await.ok_or_else(|| {
            refuse("--to-compose needs the Docker of a node; run it as root on the node that has the data, in the project's folder".into())
        })?;
        let containers = machine.containers(stack).await?;
        if let Some(running) = containers.iter().find(|container| container.is_running()) {
            return Err(refuse(format!(
                "container {} of Compose runs already; to replace its data with that of the swarm, first run 'docker compose stop'",
                running.name()
            )));
        }
        if stored_project.record().is_none() && !services(connection, stack).await?.is_empty() {
            return Err(refuse(format!(
                "the swarm has no record of the paths of {stack}; first run 'skep up' once"
            )));
        }
        // Only for an in-place project; it refuses another folder.
        super::in_place::choose(connection, &project, &stored_project, None).await?;
        let back = Return {
            arguments: options.arguments_of_compose(stack),
            record: stored_project.record().cloned().unwrap_or_default(),
            copies: volumes::copies(connection, stack).await?,
            old_containers: containers,
            machine,
            project,
            stored_project,
        };
        if !back.copies.is_empty() && !rustix::process::geteuid().is_root() {
            return Err(refuse("only root can give files their owners; use sudo".into()));
        }
        back.check_volumes(connection).await?;
        back.compose(&["config", "--quiet"]).await?;
        Ok(back)
    }

    /// Compose would start a named volume empty if its data is on another node.
    async fn check_volumes(&self, connection: &Connection) -> Result<(), Failure> {
        let request = connection.request(ListLocalVolumesRequest::default());
        let listed = connection.volumes().list_local_volumes(request).await;
        let listed = listed.map_err(Failure::call("list volumes"))?.into_inner().volumes;
        let here = &self.machine.hostname;
        for volume in listed.iter().filter(|volume| volume.pin.is_some()) {
            let (name, host) = (&volume.name, &volume.hostname);
            let is_named = self.record.mounts.iter().any(|mount| mount.source == *name);
            let text = if self.copies.contains(name) && volume.state() != State::Present {
                format!("volume {name} is not available on {host}; see 'skep volume ls'")
            } else if is_named && !self.copies.contains(name) && host != here {
                format!(
                    "volume {name} is on {host}; first run 'skep volume move --to {here} {name}'"
                )
            } else {
                continue;
            };
            return Err(Failure::Invalid(one_line(&text)));
        }
        Ok(())
    }

    /// Prints what [`Return::run`] would do after the removal.
    pub fn preview(&self, session: &mut Session) -> Result<(), Failure> {
        for part in self.parts() {
            let line = format!("Would copy volume {} to {}", part.volume, part.path.display());
            session.output.line(one_line(&line))?;
        }
        session.output.line("Would create the containers with Docker Compose, and start them")
    }

    pub async fn run(
        &self,
        session: &mut Session,
        removal: &Removal,
        services: &[Service],
    ) -> Result<(), Failure> {
        self.tag_images(services).await?;
        if !self.project.files().builds(self.project.name()).map_err(invalid)?.is_empty() {
            self.compose(&["build"]).await?;
        }
        removal.remove_if_present(session, self.project.name()).await?;
        let copied = self.hand_over(session).await.inspect_err(|_| {
            eprintln!(
                "Warning: the project is down, and the swarm still has all its data; repeat the command, or run 'skep up'"
            );
        })?;
        let left = Vec::from_iter(self.copies.iter().filter(|it| !copied.contains(it)).cloned());
        // Otherwise a later `skep up` would run on the data of today.
        volumes::remove_copies(session, self.project.name(), &left).await?;
        self.compose(&["up", "--detach", "--no-recreate"]).await?;
        if !self.record.stored_variables.is_empty() {
            let names = one_line(&self.record.stored_variables.join(", "));
            eprintln!(
                "Warning: before the next 'docker compose up', add {names} to .env; 'skep env ls --show-values' has the values"
            );
        }
        if left.is_empty() {
            return session
                .output
                .line("Docker Compose has started the project, on its current data");
        }
        eprintln!(
            "Warning: Compose has not got the data of these volumes, which stay in the swarm: {}; 'skep volume export' writes one to a file",
            one_line(&left.join(", "))
        );
        session.output.line("Docker Compose has started the project")
    }

    /// Steps 3 and 4. Returns the volumes that were copied.
    async fn hand_over(&self, session: &mut Session) -> Result<Vec<String>, Failure> {
        let mut copied = Vec::new();
        for part in self.parts() {
            folders::copy_back(session, &part, self.project.folder()).await?;
            copied.push(part.volume);
        }
        let stack = self.project.name();
        self.machine.wait_for_free_names(stack).await;
        // Containers from an interrupted adoption refer to networks that are gone.
        self.compose(&["create", "--force-recreate"]).await?;
        let created = self.machine.containers(stack).await?;
        for container in &created {
            self.keep_host_name(container, &created).await?;
        }
        for container in self.machine.containers(stack).await? {
            for part in self.anonymous_parts(&container) {
                folders::copy_back(session, &part, self.project.folder()).await?;
                copied.push(part.volume);
            }
        }
        Ok(copied)
    }

    /// The paths of the project that have volumes, each before those within it.
    fn parts(&self) -> Vec<Part> {
        let lists = self.stored_project.context().volume_files.unwrap_or_default();
        let mut paths = BTreeMap::new();
        for mount in self.record.mounts.iter().filter(|mount| !mount.path.is_empty()) {
            paths.insert(cleaned(&self.project.folder().join(&mount.path)), mount);
        }
        let mut parts = Vec::<Part>::new();
        for (path, mount) in paths {
            let subpath = Path::new(&mount.subpath);
            let is_covered = parts
                .iter()
                .any(|part| part.volume == mount.source && path.starts_with(&part.path));
            if is_covered || !self.copies.contains(&mount.source) {
                continue;
            }
            let kinds = lists.get(&mount.source).map(|list| &list.paths).into_iter().flatten();
            let mut data = Vec::from_iter(
                kinds.clone().filter(|(_, kind)| kind.is_data).map(|(path, _)| path.into()),
            );
            if kinds.count() == 0 {
                data.push(subpath.to_owned());
            }
            // The project's own folder is never replaced as a whole.
            if self.project.folder().starts_with(&path) {
                data.retain(|data| data != subpath);
            }
            let (volume, subpath) = (mount.source.clone(), subpath.to_owned());
            parts.push(Part { volume, subpath, path, data, keeps_old: true });
        }
        parts
    }

    fn anonymous_parts(&self, container: &Container) -> Vec<Part> {
        let service = service_name(self.project.name(), container.key());
        let mut parts = Vec::new();
        for (target, path) in container.anonymous_volumes() {
            let mut mounts = self.record.mounts.iter().filter(|mount| mount.service == service);
            let Some(mount) = mounts.find(|mount| Path::new(&mount.target) == Path::new(target))
            else {
                continue;
            };
            let volume = mount.source.replace(SLOT, &container.number().to_string());
            if self.copies.contains(&volume) && is_anonymous_volume(self.project.name(), &volume) {
                // The volume of a new container has only the files of its image.
                let (data, keeps_old) = (vec!["".into()], !self.old_containers.is_empty());
                parts.push(Part { volume, subpath: "".into(), path, data, keeps_old });
            }
        }
        parts
    }

    /// Under Compose, a name such as `postgres:17` means the image that was pulled last. That may
    /// be older than the one which has written the data.
    async fn tag_images(&self, services: &[Service]) -> Result<(), Failure> {
        let mut images = self.record.images.clone();
        for service in services {
            images.insert(names::service(service).into(), image_of(service.task_spec()).into());
        }
        let engine = self.machine.engine;
        for image in images.values().filter(|image| has_registry(image)) {
            let Some(name) = ImageReference::parse(image) else { continue };
            let (Some(tag), Some(digest)) = (name.tag, name.digest) else { continue };
            let pinned = format!("{}@{digest}", name.repository());
            if engine.read(&format!("images/{pinned}/json")).await.is_err() {
                skep_ctl_images::pull(&pinned).await?;
            }
            engine.tag(&pinned, &name.repository(), tag).await?;
        }
        Ok(())
    }

    /// Creates the container again, with the host name of its task. Compose keeps the container
    /// until its service changes.
    async fn keep_host_name(
        &self,
        container: &Container,
        all: &[Container],
    ) -> Result<(), Failure> {
        let service = service_name(self.project.name(), container.key());
        let mut old = self.old_containers.iter().filter(|old| old.name() == container.name());
        let name = match (self.record.host_names.get(&service), old.next()) {
            (Some(names), _) => HostNames::parse(names).of_slot(&service, container.number()),
            (None, Some(old)) => old.hostname().to_owned(),
            (None, None) => return Ok(()),
        };
        // The file has a host name of its own now.
        if !container.id().starts_with(container.hostname()) {
            return Ok(());
        }
        let mut lenders = all.iter().flat_map(|other| items(&other.0["HostConfig"]["VolumesFrom"]));
        if lenders.any(|lender| text(lender).starts_with(container.id())) {
            let key = container.key();
            let text = format!(
                "{key} gets a new host name, because of volumes_from; if its data depends on that name, add 'hostname: {name}'"
            );
            eprintln!("Warning: {}", one_line(&text));
            return Ok(());
        }
        let mut settings = container.0["Config"].clone();
        settings["Hostname"] = name.into();
        settings["HostConfig"] = container.0["HostConfig"].clone();
        let engine = self.machine.engine;
        // The volumes that Compose has carried over have names in the settings, and so they stay.
        engine.delete(&format!("containers/{}?v=1", container.id())).await?;
        // An engine before version 25 takes only one network at first.
        let first = text(&settings["HostConfig"]["NetworkMode"]).to_owned();
        let (first, others): (Vec<_>, Vec<_>) =
            container.endpoints().partition(|(network, _)| **network == first);
        let first = Value::from_iter(first.into_iter().map(|(name, it)| (name.clone(), it)));
        settings["NetworkingConfig"] = json!({ "EndpointsConfig": first });
        engine.post(&format!("containers/create?name={}", container.name()), &settings).await?;
        for (network, endpoint) in others {
            let join = json!({ "Container": container.name(), "EndpointConfig": endpoint });
            engine.post(&format!("networks/{network}/connect"), &join).await?;
        }
        Ok(())
    }

    async fn compose(&self, words: &[&str]) -> Result<(), Failure> {
        let Some(Compose { mut command, .. }) = Compose::find().await else {
            let why = "this machine has no Docker Compose 2 or newer; install it";
            return Err(Failure::Invalid(why.into()));
        };
        let mut variables = self.stored_project.variables();
        variables.retain(|name, _| self.record.stored_variables.contains(name));
        command.args(&self.arguments).args(words).envs(variables);
        let failed = |why: &str| {
            let why = why.trim().lines().next_back().unwrap_or_default();
            Failure::Invalid(one_line(&format!("'docker compose {}' has failed: {why}", words[0])))
        };
        match command.output().await {
            Ok(output) if output.status.success() => Ok(()),
            Ok(output) => Err(failed(&String::from_utf8_lossy(&output.stderr))),
            Err(error) => Err(failed(&error.to_string())),
        }
    }
}
