//! A container, as `docker inspect` describes it.

use std::path::{Path, PathBuf};

use serde_json::Value;
use skep_objects::{
    labels::COMPOSE_PROJECT,
    service::compose_containers::{NUMBER_LABEL, SERVICE_LABEL},
};
use skep_proto::pairing::is_docker_socket;

const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
const DEPENDS_ON_LABEL: &str = "com.docker.compose.depends_on";
const FOLDER_LABEL: &str = "com.docker.compose.project.working_dir";
const SWARM_SERVICE_LABEL: &str = "com.docker.swarm.service.name";
const ANONYMOUS_NAME_CHARS: usize = 64;
const SHORT_ID_CHARS: usize = 12;

#[derive(Clone)]
pub struct Container(pub Value);

impl Container {
    pub fn id(&self) -> &str {
        text(&self.0["Id"])
    }

    pub fn short_id(&self) -> &str {
        self.id().get(..SHORT_ID_CHARS).unwrap_or_default()
    }

    pub fn name(&self) -> &str {
        text(&self.0["Name"]).trim_start_matches('/')
    }

    /// Returns the name of its Compose project, if it belongs to a service of one.
    pub fn project(&self) -> Option<&str> {
        // Tasks have their project's label too, and a deployer can give them any other.
        let is_of_compose = self.label(ONE_OFF_LABEL) == "False" && self.swarm_service().is_none();
        Some(self.label(COMPOSE_PROJECT)).filter(|name| is_of_compose && !name.is_empty())
    }

    /// Returns the name of its service in the swarm, if it is the container of a task.
    pub fn swarm_service(&self) -> Option<&str> {
        Some(self.label(SWARM_SERVICE_LABEL)).filter(|name| !name.is_empty())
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

    pub fn hostname(&self) -> &str {
        text(&self.0["Config"]["Hostname"])
    }

    pub fn image_id(&self) -> &str {
        text(&self.0["Image"])
    }

    /// Returns the image as it was named when the container was created.
    pub fn image_name(&self) -> &str {
        text(&self.0["Config"]["Image"])
    }

    pub fn created_at(&self) -> Option<jiff::Timestamp> {
        time(&self.0["Created"])
    }

    /// Whether it runs, is paused, or waits for a restart.
    pub fn is_running(&self) -> bool {
        self.0["State"]["Running"] == true
    }

    /// Whether it fails its health check, or waits for a restart after a crash.
    pub fn is_failing(&self) -> bool {
        let state = &self.0["State"];
        self.is_running()
            && (state["Health"]["Status"] == "unhealthy" || state["Restarting"] == true)
    }

    pub fn restart_policy(&self) -> &Value {
        &self.0["HostConfig"]["RestartPolicy"]
    }

    /// Returns the ID of the container whose network it joins.
    pub fn network_owner(&self) -> Option<&str> {
        text(&self.0["HostConfig"]["NetworkMode"]).strip_prefix("container:")
    }

    pub fn mounts(&self) -> &[Value] {
        items(&self.0["Mounts"])
    }

    /// Returns the paths of its anonymous volumes, each with the engine's folder for it.
    pub fn anonymous_volumes(&self) -> impl Iterator<Item = (&str, PathBuf)> {
        let anonymous = self.mounts().iter().filter(|mount| is_anonymous(mount));
        anonymous.map(|mount| (text(&mount["Destination"]), text(&mount["Source"]).into()))
    }

    /// Returns what it has asked of each of its networks, by the name of the network.
    pub fn endpoints(&self) -> impl Iterator<Item = (&String, Value)> {
        entries(&self.0["NetworkSettings"]["Networks"]).map(|(name, endpoint)| {
            let fields = ["Aliases", "IPAMConfig", "Links", "DriverOpts"];
            (name, Value::from_iter(fields.map(|field| (field, endpoint[field].clone()))))
        })
    }

    /// Returns its aliases on a network, without its ID. `None` if it is not on that network.
    pub fn aliases_on(&self, network: &str) -> Option<Vec<&str>> {
        let endpoint = self.0["NetworkSettings"]["Networks"].get(network)?;
        let aliases = items(&endpoint["Aliases"]).iter().map(text);
        Some(aliases.filter(|alias| *alias != self.short_id()).collect())
    }

    /// Returns whether this container's service lists the service of `other` under `depends_on`.
    pub fn depends_on(&self, other: &Container) -> bool {
        // The label has entries such as `db:service_started:false`, with commas.
        let mut entries = self.label(DEPENDS_ON_LABEL).split(',');
        entries.any(|entry| entry.split(':').next() == Some(other.key()))
    }

    pub fn label(&self, name: &str) -> &str {
        text(&self.0["Config"]["Labels"][name])
    }

    pub fn labels(&self) -> impl Iterator<Item = (&str, &str)> {
        entries(&self.0["Config"]["Labels"]).map(|(name, value)| (name.as_str(), text(value)))
    }

    /// Returns the names and the values of its variables.
    pub fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        items(&self.0["Config"]["Env"]).iter().filter_map(|pair| text(pair).split_once('='))
    }

    /// Returns its program and the arguments.
    pub fn command(&self) -> impl Iterator<Item = &str> {
        ["Entrypoint", "Cmd"].into_iter().flat_map(|part| items(&self.0["Config"][part])).map(text)
    }

    /// Returns the mount through which it has Docker's socket, also as a part of a folder.
    pub fn socket_mount(&self) -> Option<&Value> {
        self.mounts().iter().find(|mount| {
            let source = Path::new(text(&mount["Source"]));
            source.ends_with("docker.sock") || is_docker_socket(&source.join("docker.sock"))
        })
    }
}

/// Returns whether an entry of a container's `Mounts` is an anonymous volume: its driver is
/// `local`, and its name is hexadecimal and as long as those that the engine generates.
pub fn is_anonymous(mount: &Value) -> bool {
    let name = text(&mount["Name"]);
    mount["Driver"] == "local"
        && name.len() == ANONYMOUS_NAME_CHARS
        && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the containers of a project's services, each after those that it depends on.
pub fn of_project(all: &[Container], project: &str) -> Vec<Container> {
    let mut left = Vec::from_iter(all.iter().filter(|it| it.project() == Some(project)).cloned());
    left.sort_by(|a, b| a.name().cmp(b.name()));

    let mut sorted = Vec::new();
    while !left.is_empty() {
        let is_next = |one: &Container| !left.iter().any(|other| one.depends_on(other));
        sorted.push(left.remove(left.iter().position(is_next).unwrap_or(0)));
    }
    sorted
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

pub fn time(value: &Value) -> Option<jiff::Timestamp> {
    text(value).parse().ok()
}
