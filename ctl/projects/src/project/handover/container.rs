//! A container, with what its labels say about its Compose project.

use std::{
    ops::Deref,
    path::{Path, PathBuf},
};

use skep_docker_client::{Mount, SERVICE_NAME_LABEL, is_generated_id};
use skep_objects::{
    labels::COMPOSE_PROJECT,
    service::compose_containers::{NUMBER_LABEL, SERVICE_LABEL},
};
use skep_proto::pairing::is_docker_socket;

const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
const DEPENDS_ON_LABEL: &str = "com.docker.compose.depends_on";
const FOLDER_LABEL: &str = "com.docker.compose.project.working_dir";
const SHORT_ID_CHARS: usize = 12;

#[derive(Clone)]
pub struct ComposeContainer(pub skep_docker_client::Container);

impl Deref for ComposeContainer {
    type Target = skep_docker_client::Container;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl ComposeContainer {
    pub fn short_id(&self) -> &str {
        self.id.get(..SHORT_ID_CHARS).unwrap_or_default()
    }

    /// Returns the name of its Compose project, if it belongs to a service of one.
    pub fn project(&self) -> Option<&str> {
        // Tasks have their project's label too, and a deployer can give them any other.
        let is_of_compose = self.label(ONE_OFF_LABEL) == "False" && self.swarm_service().is_none();
        Some(self.label(COMPOSE_PROJECT)).filter(|name| is_of_compose && !name.is_empty())
    }

    /// Returns the name of its service in the swarm, if it is the container of a task.
    pub fn swarm_service(&self) -> Option<&str> {
        Some(self.label(SERVICE_NAME_LABEL)).filter(|name| !name.is_empty())
    }

    /// Returns the folder of its Compose project.
    pub fn project_folder(&self) -> &Path {
        Path::new(self.label(FOLDER_LABEL))
    }

    /// Returns the name of its service in the Compose file.
    pub fn key(&self) -> &str {
        self.label(SERVICE_LABEL)
    }

    /// Returns the number of the replica.
    pub fn number(&self) -> u64 {
        self.label(NUMBER_LABEL).parse().unwrap_or(1)
    }

    /// Whether it runs, is paused, or waits for a restart.
    pub fn is_running(&self) -> bool {
        self.state.running
    }

    /// Whether it fails its health check, or waits for a restart after a crash.
    pub fn is_failing(&self) -> bool {
        let is_unhealthy = self.state.health.as_ref().is_some_and(|it| it.status == "unhealthy");
        self.is_running() && (is_unhealthy || self.state.restarting)
    }

    /// Returns the paths of its anonymous volumes, each with the engine's folder for it.
    pub fn anonymous_volumes(&self) -> impl Iterator<Item = (&str, PathBuf)> {
        let anonymous = self.mounts.iter().filter(|mount| is_anonymous(mount));
        anonymous.filter_map(|mount| Some((mount.destination.to_str()?, mount.source.clone())))
    }

    /// Returns its aliases on a network, without its ID. `None` if it is not on that network.
    pub fn aliases_on(&self, network: &str) -> Option<Vec<&str>> {
        let aliases =
            self.network_settings.networks.get(network)?.aliases.iter().map(String::as_str);
        Some(aliases.filter(|alias| *alias != self.short_id()).collect())
    }

    /// Returns whether this container's service lists the service of `other` under `depends_on`.
    pub fn depends_on(&self, other: &ComposeContainer) -> bool {
        // The label has entries such as `db:service_started:false`, with commas.
        let mut entries = self.label(DEPENDS_ON_LABEL).split(',');
        entries.any(|entry| entry.split(':').next() == Some(other.key()))
    }

    /// Returns the value of a label, or an empty text.
    pub fn label(&self, name: &str) -> &str {
        self.0.label(name).unwrap_or_default()
    }

    pub fn labels(&self) -> impl Iterator<Item = (&str, &str)> {
        self.config.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns the names and the values of its variables.
    pub fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        self.config.env.iter().filter_map(|pair| pair.split_once('='))
    }

    /// Returns its program and the arguments.
    pub fn command(&self) -> impl Iterator<Item = &str> {
        self.config.entrypoint.iter().chain(&self.config.cmd).map(String::as_str)
    }

    /// Returns the mount through which it has Docker's socket, also as a part of a folder.
    pub fn socket_mount(&self) -> Option<&Mount> {
        self.mounts.iter().find(|Mount { source, .. }| {
            source.ends_with("docker.sock") || is_docker_socket(&source.join("docker.sock"))
        })
    }
}

pub fn is_anonymous(mount: &Mount) -> bool {
    mount.driver == "local" && is_generated_id(&mount.name)
}

/// Returns the containers of a project's services, each after those that it depends on.
pub fn of_project(all: &[ComposeContainer], project: &str) -> Vec<ComposeContainer> {
    let mut left = Vec::from_iter(all.iter().filter(|it| it.project() == Some(project)).cloned());
    left.sort_by(|a, b| a.name().cmp(b.name()));

    let mut sorted = Vec::new();
    while !left.is_empty() {
        let is_next = |one: &ComposeContainer| !left.iter().any(|other| one.depends_on(other));
        sorted.push(left.remove(left.iter().position(is_next).unwrap_or(0)));
    }
    sorted
}
