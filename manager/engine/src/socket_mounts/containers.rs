//! Queries the engine about its containers and its swarm.

use std::{collections::HashMap, path::PathBuf};

use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use skep_engine_api::server::engine::{Engine, get};

/// A running container.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Container {
    pub id: String,
    names: Option<Vec<String>>,
    labels: Option<HashMap<String, String>>,
    mounts: Option<Vec<Mount>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Mount {
    r#type: String,
    pub source: PathBuf,
    pub destination: PathBuf,
    #[serde(rename = "RW")]
    pub is_writable: bool,
}

/// The engine's own state in a swarm.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct EngineNode {
    #[serde(rename = "NodeID")]
    pub id: String,
    pub local_node_state: String,
    pub control_available: bool,
}

impl Container {
    pub fn name(&self) -> &str {
        // Names with a further slash are aliases of links.
        let mut names = self.names.iter().flatten().map(|name| name.trim_start_matches('/'));
        names.find(|name| !name.contains('/')).unwrap_or(&self.id)
    }

    pub fn label(&self, key: &str) -> String {
        self.labels.as_ref().and_then(|labels| labels.get(key)).cloned().unwrap_or_default()
    }

    pub fn bind_mounts(&self) -> impl Iterator<Item = &Mount> {
        self.mounts.iter().flatten().filter(|mount| mount.r#type == "bind")
    }

    /// Returns the PID of the container's first process, or `None` if it is no longer running.
    pub async fn pid(&self, engine: &Engine) -> Option<u32> {
        let pid = self.inspect(engine).await.ok()?["State"]["Pid"].as_u64()?;
        pid.try_into().ok().filter(|pid| *pid != 0)
    }

    async fn inspect(&self, engine: &Engine) -> anyhow::Result<Value> {
        read(engine, &format!("/containers/{}/json", self.id)).await
    }
}

pub async fn running(engine: &Engine) -> anyhow::Result<Vec<Container>> {
    read(engine, "/containers/json").await
}

pub async fn engine_node(engine: &Engine) -> anyhow::Result<EngineNode> {
    let info: Value = read(engine, "/info").await?;
    Ok(EngineNode::deserialize(&info["Swarm"])?)
}

/// Whether any client is sending standard input, as `docker exec -i` and `docker run -i` do.
pub async fn has_input_streams(engine: &Engine) -> anyhow::Result<bool> {
    for container in running(engine).await? {
        let details = container.inspect(engine).await?;
        if details["Config"]["StdinOnce"] == true {
            return Ok(true);
        }
        for id in details["ExecIDs"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            let exec: Value = read(engine, &format!("/exec/{id}/json")).await?;
            if exec["Running"] == true && exec["OpenStdin"] == true {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

async fn read<T: DeserializeOwned>(engine: &Engine, path: &str) -> anyhow::Result<T> {
    Ok(serde_json::from_value(engine.ask(get(path)).await?)?)
}
