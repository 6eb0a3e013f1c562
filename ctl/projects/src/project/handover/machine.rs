//! The engine of this machine, if it is a node of the swarm.

use std::{path::PathBuf, time::Duration};

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection, errors::Failure, objects::Stored as _, resolve::resolve_node,
};
use skep_ctl_images::local_engine;
use skep_docker_client::{Engine, Image, Network, optional};
use skep_objects::labels::{COMPOSE_PROJECT, STACK};
use skep_proto::swarmkit::Node;
use tokio::time::{sleep, timeout};

use super::container::ComposeContainer;

/// A deployment does not wait longer for a Docker that may have nothing to do with it.
const QUICK_FIND_TIMEOUT: Duration = Duration::from_secs(5);
/// A move needs this Docker, which can be slow on a busy machine.
const FIND_TIMEOUT: Duration = Duration::from_secs(60);
/// An engine removes a network of the swarm some time after its last task.
const NETWORK_TIMEOUT: Duration = Duration::from_secs(30);
const NETWORK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub struct Machine {
    pub engine: &'static Engine,
    pub node: Node,
    /// The folder in which the engine keeps its volumes.
    pub volume_folder: PathBuf,
    /// All containers of the engine, as they were when the machine was found.
    pub containers: Vec<ComposeContainer>,
}

impl Machine {
    /// Returns `None` also on a laptop that runs the same project for development.
    pub async fn find(connection: &Connection) -> Result<Option<Machine>, Failure> {
        Machine::find_within(connection, FIND_TIMEOUT).await
    }

    /// Finds the machine for a command that works without it, and so gives up sooner.
    pub async fn find_quickly(connection: &Connection) -> Result<Option<Machine>, Failure> {
        Machine::find_within(connection, QUICK_FIND_TIMEOUT).await
    }

    async fn find_within(
        connection: &Connection,
        limit: Duration,
    ) -> Result<Option<Machine>, Failure> {
        let ask = async {
            let engine = local_engine().await?;
            Some((engine, engine.info().await.ok()?))
        };
        let Ok(Some((engine, info))) = timeout(limit, ask).await else { return Ok(None) };
        let id = &info.swarm.node_id;
        if id.is_empty() {
            return Ok(None);
        }
        let Ok(node) = resolve_node(connection, id).await else { return Ok(None) };

        let volume_folder = info.docker_root_dir.join("volumes");
        let mut machine = Machine { engine, node, volume_folder, containers: Vec::new() };
        machine.containers = machine.read_containers().await?;
        Ok(Some(machine))
    }

    pub fn hostname(&self) -> &str {
        self.node.name()
    }

    /// Whether Compose has containers of this project.
    pub fn has_project(&self, name: &str) -> bool {
        self.containers.iter().any(|container| container.project() == Some(name))
    }

    /// Reads all containers as they are now, also stopped ones.
    pub async fn read_containers(&self) -> Result<Vec<ComposeContainer>, Failure> {
        let mut containers = Vec::new();
        for listed in self.engine.containers(&Value::Null).await? {
            containers
                .extend(optional(self.engine.container(&listed.id).await)?.map(ComposeContainer));
        }
        Ok(containers)
    }

    /// Reads the local networks that Compose has made for a project.
    pub async fn networks(&self, project: &str) -> Result<Vec<Network>, Failure> {
        let all = self.networks_with(COMPOSE_PROJECT, project).await?;
        Ok(all.into_iter().filter(Network::is_local).collect())
    }

    pub async fn remove_networks(&self, project: &str) -> Result<(), Failure> {
        for network in self.networks(project).await? {
            self.engine.delete(&format!("/networks/{}", network.id)).await?;
        }
        Ok(())
    }

    /// Waits until the networks of a removed stack have left their names to Compose. After the
    /// timeout, the creation of such a network reports the conflict.
    pub async fn wait_for_free_names(&self, stack: &str) {
        let wait = async {
            while self.networks_with(STACK, stack).await.is_ok_and(|all| !all.is_empty()) {
                sleep(NETWORK_INTERVAL).await;
            }
        };
        let _ = timeout(NETWORK_TIMEOUT, wait).await;
    }

    /// Reads an image by its name or ID; `None` if the engine lacks it.
    pub async fn image(&self, name: &str) -> Result<Option<Image>, Failure> {
        Ok(optional(self.engine.image(name).await)?)
    }

    async fn networks_with(&self, label: &str, value: &str) -> Result<Vec<Network>, Failure> {
        Ok(self.engine.networks(&json!({ "label": [format!("{label}={value}")] })).await?)
    }
}
