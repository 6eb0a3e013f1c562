//! `skep up --adopt`: takes over a project that runs under `docker compose` on this machine.
//!
//! 1. Stop its containers, and remove its networks, whose names the stack needs.
//! 2. Deploy. The translation gets the host names and the anonymous volumes of the containers.
//! 3. After a success, remove the containers, as `docker compose down` does. After a failure,
//!    remove the stack and its copies of the data, and start the containers again.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
};

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    console::was_interrupted,
    errors::{Failure, one_line},
    input,
    session::Session,
    stored::all_done,
};
use skep_deployer::content::listed;
use skep_objects::host_names::HostNames;
use skep_stack::{AdoptedVolume, ComposeProject, service_name};

use super::{
    containers::{Container, Machine, text},
    stored_project::StoredProject,
    volumes,
};
use crate::stack::{list::services, remove::Removal};

/// The restart policies with which an engine may start a stopped container after a reboot.
const RETURNING_POLICIES: [&str; 2] = ["always", "on-failure"];

/// What the user has said about an adoption.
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
    /// As they were before the adoption.
    containers: Vec<Container>,
    networks: Vec<Value>,
    has_begun: AtomicBool,
}

impl Adoption {
    /// `None` if there is nothing to adopt. Without consent, containers of Compose are refused,
    /// also stopped ones: the services would start without their anonymous volumes and host names.
    pub async fn find(
        connection: &Connection,
        project: &ComposeProject,
        stored_project: &StoredProject,
        consent: Consent,
    ) -> Result<Option<Adoption>, Failure> {
        let stack = project.name().to_owned();
        if !services(connection, &stack).await?.is_empty() {
            return Ok(None);
        }
        let Some(machine) = Machine::find(connection).await else { return Ok(None) };
        let mut containers = machine.containers(&stack).await?;
        containers
            .retain(|container| container.is_running() || project.has_service(container.key()));
        if containers.is_empty() {
            return Ok(None);
        }
        let networks = machine.networks(&stack).await?;
        // Skep 0.5.0 kept no record either, so Compose must also be as step 1 has left it.
        let was_interrupted = stored_project.record().is_none()
            && networks.is_empty()
            && !containers.iter().any(Container::is_running);
        let copies = volumes::copies(connection, &stack).await?;
        if !copies.is_empty() && !was_interrupted {
            return Err(Failure::Invalid(one_line(&format!(
                "the swarm has data of {stack} from an earlier deployment, and so has Compose. To go on with that of the swarm, run 'docker compose stop' and 'skep down --to-compose', which keeps the other beside it. To go on with that of Compose, run 'skep volume unpin VOLUME' and 'skep volume rm --node {} VOLUME' for {}. Then adopt the project",
                machine.hostname,
                copies.join(", ")
            ))));
        }
        let adoption = Adoption { machine, stack, containers, networks, has_begun: false.into() };
        if consent == Consent::Missing {
            return Err(adoption.refusal(project));
        }
        if let Some(other) = adoption.containers.iter().find(|it| !project.has_service(it.key())) {
            return Err(Failure::Invalid(one_line(&format!(
                "container {0} would not be replaced, because {1} is no active service of the file; add its --profile, or first run 'docker stop {0}'",
                other.name(),
                other.key()
            ))));
        }
        if consent == Consent::Ask && !adoption.ask()? {
            return Err(adoption.refusal(project));
        }
        Ok(Some(adoption))
    }

    fn ask(&self) -> Result<bool, Failure> {
        eprintln!(
            "Docker Compose has containers of {} on this machine: {}.",
            one_line(&self.stack),
            self.names()
        );
        eprintln!(
            "Skep can stop them, take over their volumes, and remove them when its own run. If that fails, they start again."
        );
        input::confirmed("Adopt the project? [y/N] ")
    }

    fn refusal(&self, project: &ComposeProject) -> Failure {
        let how = if project.has_own_paths() {
            "'skep up --adopt --in-place', which leaves the project's folders where they are, or 'skep up --adopt', which copies them into volumes"
        } else {
            "'skep up --adopt'"
        };
        Failure::Invalid(one_line(&format!(
            "Docker Compose has containers of {} on this machine. To replace them and keep their data, run {how}. After 'docker compose down', only named volumes would keep theirs. Do not copy the data with 'docker compose cp -a', which loses the owners of files",
            self.stack
        )))
    }

    fn names(&self) -> String {
        let names = self.containers.iter().map(|container| container.name().to_owned());
        one_line(&listed(names.collect(), ", "))
    }

    /// By the name of the service.
    pub fn host_names(&self) -> BTreeMap<String, HostNames> {
        let mut names = BTreeMap::<String, HostNames>::new();
        for container in &self.containers {
            let of_service = names.entry(service_name(&self.stack, container.key())).or_default();
            of_service.0.insert(container.number(), container.hostname().to_owned());
        }
        names
    }

    /// Returns the host name of the machine that has the containers.
    pub fn hostname(&self) -> &str {
        &self.machine.hostname
    }

    pub fn volumes(&self) -> Vec<AdoptedVolume> {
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

    pub fn preview(&self) {
        eprintln!("Note: with --adopt, this replaces the containers {} of Compose", self.names());
    }

    /// Step 1.
    pub async fn stop(&self, session: &mut Session) -> Result<(), Failure> {
        self.check()?;
        // Compose may have changed the data since an interrupted adoption has copied it.
        volumes::remove_copies(session, &self.stack, &[]).await?;
        self.has_begun.store(true, Ordering::Relaxed);
        eprintln!("Stopping {}; after an interruption, repeat the command", self.names());
        let engine = self.machine.engine;
        for container in self.containers.iter().rev() {
            // If this command is killed, a reboot must not start a second writer on the data.
            if RETURNING_POLICIES.contains(&text(&restart_policy(container)["Name"])) {
                self.set_restart_policy(container, &json!({ "Name": "unless-stopped" })).await?;
            }
            engine.post(&format!("containers/{}/stop", container.id()), &Value::Null).await?;
        }
        for network in &self.networks {
            engine.delete(&format!("networks/{}", text(&network["Id"]))).await?;
        }
        Ok(())
    }

    /// Refuses what would fail after the containers have stopped.
    fn check(&self) -> Result<(), Failure> {
        for volume in self.volumes() {
            if let Err(error) = volume.folder.read_dir() {
                return Err(Failure::Invalid(one_line(&format!(
                    "cannot read the volume of {} at {}: {error}; run the command as root",
                    volume.service, volume.target
                ))));
            }
        }
        for network in &self.networks {
            let mut members = network["Containers"].as_object().into_iter().flatten();
            let is_adopted = |id: &str| self.containers.iter().any(|known| known.id() == id);
            if let Some((_, other)) = members.find(|(id, _)| !is_adopted(id)) {
                let (network, other) = (text(&network["Name"]), text(&other["Name"]));
                return Err(Failure::Invalid(one_line(&format!(
                    "the stack replaces the network {network}, but container {other} uses it too; stop that container, or run 'docker network disconnect {network} {other}'"
                ))));
            }
        }
        Ok(())
    }

    /// Step 3, after a deployment with this outcome.
    pub async fn end(
        &self,
        session: &mut Session,
        outcome: Result<(), Failure>,
    ) -> Result<(), Failure> {
        if !self.has_begun.load(Ordering::Relaxed) {
            return outcome;
        }
        let Err(failure) = outcome else { return self.remove_containers().await };
        let advice = "'skep down --to-compose' returns the project to Compose";
        if was_interrupted() {
            eprintln!("Warning: the containers of Compose stay stopped; {advice}");
            return Err(failure);
        }
        eprintln!("The adoption has failed, so the project returns to Compose.");
        match self.undo(session).await {
            Ok(()) => eprintln!("The containers of Compose are as they were before."),
            Err(why) => eprintln!("Warning: the return to Compose has failed: {why}; {advice}"),
        }
        Err(match failure {
            // Its advice is about a stack that is gone.
            Failure::Rollout(text) => {
                let advice = ["; deployment ", " ('skep "].map(|start| text.find(start));
                let end = advice.into_iter().flatten().min().unwrap_or(text.len());
                Failure::Rollout(text[..end].to_owned())
            }
            other => other,
        })
    }

    /// Their anonymous volumes stay, so the data from before the adoption is still there.
    async fn remove_containers(&self) -> Result<(), Failure> {
        for container in &self.containers {
            self.machine.engine.delete(&format!("containers/{}", container.id())).await?;
        }
        eprintln!("Adopted {}; 'skep down --to-compose' gives it back", one_line(&self.stack));
        Ok(())
    }

    async fn undo(&self, session: &mut Session) -> Result<(), Failure> {
        // No container may start while a task can still write to its data.
        Removal::WHOLE.remove_if_present(session, &self.stack).await?;
        self.machine.wait_for_free_names(&self.stack).await;
        let present = self.machine.networks(&self.stack).await?;
        for network in &self.networks {
            if !present.iter().any(|other| other["Id"] == network["Id"]) {
                self.create_again(network).await?;
            }
        }
        let mut failures = Vec::new();
        for container in &self.containers {
            failures.extend(self.start_again(container).await.err());
        }
        all_done(failures)?;
        // The next adoption must copy the data again.
        volumes::remove_copies(session, &self.stack, &[]).await
    }

    async fn create_again(&self, network: &Value) -> Result<(), Failure> {
        let engine = self.machine.engine;
        let fields =
            ["Name", "Driver", "Internal", "Attachable", "EnableIPv6", "IPAM", "Options", "Labels"];
        let settings = Value::from_iter(fields.map(|field| (field, network[field].clone())));
        engine.post("networks/create", &settings).await?;
        // The containers still refer to the ID of the removed network.
        let name = text(&network["Name"]);
        for container in &self.containers {
            let Some((_, endpoint)) = container.endpoints().find(|(joined, _)| *joined == name)
            else {
                continue;
            };
            let leave = json!({ "Container": container.id(), "Force": true });
            engine.post(&format!("networks/{name}/disconnect"), &leave).await?;
            let join = json!({ "Container": container.id(), "EndpointConfig": endpoint });
            engine.post(&format!("networks/{name}/connect"), &join).await?;
        }
        Ok(())
    }

    async fn start_again(&self, container: &Container) -> Result<(), Failure> {
        self.set_restart_policy(container, restart_policy(container)).await?;
        if !container.is_running() {
            return Ok(());
        }
        self.machine
            .engine
            .post(&format!("containers/{}/start", container.id()), &Value::Null)
            .await
    }

    async fn set_restart_policy(
        &self,
        container: &Container,
        policy: &Value,
    ) -> Result<(), Failure> {
        let path = format!("containers/{}/update", container.id());
        self.machine.engine.post(&path, &json!({ "RestartPolicy": policy })).await
    }
}

fn restart_policy(container: &Container) -> &Value {
    &container.0["HostConfig"]["RestartPolicy"]
}
