//! Finds the sockets of the engine's plugins, and sends requests to them.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http::header;
use skep_docker_client::Engine;
use skep_objects::node::plugins::is_same;
use skep_plugin_client::{Plugin, PluginKind, PluginSource};
use skep_proto::codec::call_encoded;
use tonic::{Status, client::Grpc, transport::Channel};

/// The folder of plugin sockets. Engines use it regardless of their exec root.
const SOCKETS: &str = "/run/docker/plugins";

const JSON_TYPE: &str = "application/vnd.docker.plugins.v1.2+json";

/// The maximum size of a plugin's response. It is enough for the largest secret in base64.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The engine has the list in memory.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

pub struct EnginePlugins(pub Engine);

#[async_trait]
impl PluginSource for EnginePlugins {
    async fn find(&self, kind: PluginKind, name: &str) -> Result<Box<dyn Plugin>, Status> {
        let listed = self.0.within(LIST_TIMEOUT).plugins().await;
        let listed = listed.map_err(|error| unavailable(format!("on the leader: {error}")))?;
        let socket = socket(&listed, kind, name, Path::new(SOCKETS))?;
        Ok(match kind {
            PluginKind::CsiController => Box::new(GrpcPlugin(skep_ca::connect::unix(&socket))),
            PluginKind::SecretProvider => Box::new(JsonPlugin(socket)),
        })
    }
}

fn socket(
    listed: &[skep_docker_client::Plugin],
    kind: PluginKind,
    name: &str,
    folder: &Path,
) -> Result<PathBuf, Status> {
    let Some(plugin) = listed.iter().find(|plugin| is_same(&plugin.name, name)) else {
        let missing = "it is not installed on the leader; install it on every manager";
        let legacy = legacy_socket(folder, name).filter(|_| kind == PluginKind::SecretProvider);
        return legacy.ok_or_else(|| unavailable(missing));
    };
    let (interface, kind) = (&plugin.config.interface, kind.as_str());
    if !interface.types.iter().any(|it| it.to_lowercase().starts_with(&format!("docker.{kind}/"))) {
        return Err(unavailable(format!("it is not of the type {kind}")));
    }
    if !plugin.enabled {
        return Err(unavailable("it is disabled on the leader; run 'docker plugin enable'"));
    }
    Ok(folder.join(&plugin.id).join(&interface.socket))
}

/// Finds the socket of a legacy plugin, which the engine does not manage.
fn legacy_socket(folder: &Path, name: &str) -> Option<PathBuf> {
    if name.contains('/') || name.starts_with('.') {
        return None;
    }
    let file = format!("{name}.sock");
    [folder.join(&file), folder.join(name).join(&file)].into_iter().find(|path| path.exists())
}

fn unavailable(error: impl ToString) -> Status {
    Status::unavailable(error.to_string())
}

struct JsonPlugin(PathBuf);

#[async_trait]
impl Plugin for JsonPlugin {
    async fn call(&self, path: &'static str, request: Bytes) -> Result<Bytes, Status> {
        let head = http::Request::post(path)
            .header(header::HOST, "localhost")
            .header(header::ACCEPT, JSON_TYPE);
        let reply = skep_unix_http::call(&self.0, head, request, RESPONSE_BYTES_MAX).await;
        let reply = reply.map_err(unavailable)?;
        if reply.status.is_success() {
            return Ok(reply.body);
        }
        // Other parts of the body may be secret.
        Err(Status::unknown(reply.text_field("Err").unwrap_or_else(|| reply.status.to_string())))
    }
}

struct GrpcPlugin(Channel);

#[async_trait]
impl Plugin for GrpcPlugin {
    async fn call(&self, path: &'static str, request: Bytes) -> Result<Bytes, Status> {
        let client = Grpc::new(self.0.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
        match call_encoded(client, path, request).await {
            // Only an error of the connection has a source. The call may have taken effect.
            Err(status) if std::error::Error::source(&status).is_some() => {
                Err(unavailable(skep_ca::error_text::of_call(&status)))
            }
            result => result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_socket_of_an_enabled_plugin_of_that_type_is_found() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("plugins");
        std::fs::create_dir(&folder).unwrap();
        for file in ["legacy.sock", "../outside.sock"] {
            std::fs::write(folder.join(file), "").unwrap();
        }
        let plugin = |name: &str, is_enabled: bool, kind: &str| {
            let config = json!({ "Interface": { "Socket": "own.sock", "Types": [kind] } });
            json!({ "Id": "7", "Name": name, "Enabled": is_enabled, "Config": config })
        };
        let listed = [
            plugin("vault:latest", true, "docker.secretprovider/1.0"),
            plugin("vault:old", false, "docker.secretprovider/1.0"),
            plugin("csi:latest", true, "docker.csicontroller/1.0"),
        ];
        let listed = listed.map(|it| skep_docker_client::typed(&it));
        let find = |name| socket(&listed, PluginKind::SecretProvider, name, &folder);
        assert_eq!(find("vault").unwrap(), folder.join("7/own.sock"));
        assert_eq!(find("legacy").unwrap(), folder.join("legacy.sock"));
        for (name, why) in [("vault:old", "disabled"), ("csi", "type"), ("../outside", "installed")]
        {
            assert!(find(name).unwrap_err().message().contains(why), "{name}");
        }
    }
}
