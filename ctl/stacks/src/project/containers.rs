//! The containers and networks that `docker compose` has made for a project on this machine.

use std::{path::PathBuf, time::Duration};

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection, errors::Failure, objects::Stored as _, resolve::resolve_node,
};
use skep_ctl_images::LocalEngine;
use skep_objects::labels::{COMPOSE_PROJECT, STACK};
use tokio::time::{sleep, timeout};

const SERVICE_LABEL: &str = "com.docker.compose.service";
const TASK_LABEL: &str = "com.docker.swarm.task.id";
const NUMBER_LABEL: &str = "com.docker.compose.container-number";
const DEPENDS_ON_LABEL: &str = "com.docker.compose.depends_on";
const ANONYMOUS_NAME_CHARS: usize = 64;
/// A deployment does not wait longer for a Docker that may have nothing to do with it.
const FIND_TIMEOUT: Duration = Duration::from_secs(5);
/// An engine removes a network of the swarm some time after its last task.
const NETWORK_TIMEOUT: Duration = Duration::from_secs(30);
const NETWORK_INTERVAL: Duration = Duration::from_millis(250);

/// The engine of this machine, if it is a node of the swarm.
pub struct Machine {
    pub engine: &'static LocalEngine,
    pub hostname: String,
}

impl Machine {
    /// `None` also on a laptop that runs the same project for development.
    pub async fn find(connection: &Connection) -> Option<Machine> {
        let ask = async {
            let engine = LocalEngine::get().await?;
            Some((engine, engine.read("info").await.ok()?))
        };
        let (engine, info) = timeout(FIND_TIMEOUT, ask).await.ok()??;
        let id = info["Swarm"]["NodeID"].as_str().filter(|id| !id.is_empty())?;
        Some(Machine { engine, hostname: resolve_node(connection, id).await.ok()?.name().into() })
    }

    /// The containers of the project's services, also stopped ones, each after those that it
    /// depends on.
    pub async fn containers(&self, project: &str) -> Result<Vec<Container>, Failure> {
        let project = format!("{COMPOSE_PROJECT}={project}");
        let filters = json!({ "label": [project, "com.docker.compose.oneoff=False"] });
        let listed = self.engine.read(&format!("containers/json?all=1&filters={filters}")).await?;
        let mut left = Vec::new();
        for container in items(&listed) {
            let path = format!("containers/{}/json", text(&container["Id"]));
            left.push(Container(self.engine.read(&path).await?));
        }
        // A deployer can give its tasks the labels of any project.
        left.retain(|container| container.label(TASK_LABEL).is_empty());
        left.sort_by(|a, b| a.name().cmp(b.name()));
        let mut sorted = Vec::new();
        while !left.is_empty() {
            let is_next = |one: &Container| !left.iter().any(|other| one.depends_on(other));
            sorted.push(left.remove(left.iter().position(is_next).unwrap_or(0)));
        }
        Ok(sorted)
    }

    /// The networks that Compose has made, each with its running containers.
    pub async fn networks(&self, project: &str) -> Result<Vec<Value>, Failure> {
        let mut networks = Vec::new();
        for network in items(&self.networks_with(COMPOSE_PROJECT, project).await?) {
            if network["Scope"] == "local" {
                let path = format!("networks/{}", text(&network["Id"]));
                networks.push(self.engine.read(&path).await?);
            }
        }
        Ok(networks)
    }

    /// Waits until the networks of a removed stack have left their names to Compose. After the
    /// timeout, the creation of such a network reports the conflict.
    pub async fn wait_for_free_names(&self, stack: &str) {
        let wait = async {
            while self.networks_with(STACK, stack).await.is_ok_and(|all| !items(&all).is_empty()) {
                sleep(NETWORK_INTERVAL).await;
            }
        };
        let _ = timeout(NETWORK_TIMEOUT, wait).await;
    }

    async fn networks_with(&self, label: &str, value: &str) -> Result<Value, Failure> {
        let filters = json!({ "label": [format!("{label}={value}")] });
        self.engine.read(&format!("networks?filters={filters}")).await
    }
}

/// What the engine says of a container.
pub struct Container(pub Value);

impl Container {
    pub fn id(&self) -> &str {
        text(&self.0["Id"])
    }

    pub fn name(&self) -> &str {
        text(&self.0["Name"]).trim_start_matches('/')
    }

    /// The name of its service in the file.
    pub fn key(&self) -> &str {
        self.label(SERVICE_LABEL)
    }

    /// The number of the replica.
    pub fn number(&self) -> u64 {
        self.label(NUMBER_LABEL).parse().unwrap_or(1)
    }

    pub fn hostname(&self) -> &str {
        text(&self.0["Config"]["Hostname"])
    }

    /// Also while it is paused, or waits for a restart.
    pub fn is_running(&self) -> bool {
        self.0["State"]["Running"] == true
    }

    /// The paths of its anonymous volumes, each with the engine's folder for it.
    pub fn anonymous_volumes(&self) -> impl Iterator<Item = (&str, PathBuf)> {
        let anonymous = items(&self.0["Mounts"]).iter().filter(|mount| {
            let name = text(&mount["Name"]);
            mount["Driver"] == "local"
                && name.len() == ANONYMOUS_NAME_CHARS
                && name.bytes().all(|byte| byte.is_ascii_hexdigit())
        });
        anonymous.map(|mount| (text(&mount["Destination"]), text(&mount["Source"]).into()))
    }

    /// What was asked for when it joined each of its networks, by the name of the network.
    pub fn endpoints(&self) -> impl Iterator<Item = (&String, Value)> {
        let all = self.0["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
        all.map(|(name, endpoint)| {
            let fields = ["Aliases", "IPAMConfig", "Links", "DriverOpts"];
            (name, Value::from_iter(fields.map(|field| (field, endpoint[field].clone()))))
        })
    }

    /// The label has entries such as `db:service_started:false`, with commas.
    fn depends_on(&self, other: &Container) -> bool {
        let mut entries = self.label(DEPENDS_ON_LABEL).split(',');
        entries.any(|entry| entry.split(':').next() == Some(other.key()))
    }

    fn label(&self, name: &str) -> &str {
        text(&self.0["Config"]["Labels"][name])
    }
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
