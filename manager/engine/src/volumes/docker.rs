//! The engine's calls for volumes and their containers.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use axum::extract::Request;
use futures::StreamExt as _;
use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{
    Deserialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::{Value, json};
use skep_docker_json::image::ImageReference;
use skep_engine_api::server::{
    engine::{Engine, get, post},
    error::ApiError,
};
use skep_objects::{
    backups::data_names,
    task::holder::{HELD_BY_LABEL, is_mount_of_holder},
    volumes::host_paths::binds_device,
};
use skep_proto::skep::ImageVolumes;
use tonic::Status;

use super::streams::blocking;
use crate::socket_mounts::TASK_LABEL;

/// The timeout of a call to the engine. A slow disk needs this long to remove millions of files.
const TIMEOUT: Duration = Duration::from_secs(600);
/// The engine has its past events in memory.
const EVENTS_TIMEOUT: Duration = Duration::from_secs(2);

pub type Labels = BTreeMap<String, String>;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Volume {
    pub name: String,
    pub driver: String,
    mountpoint: PathBuf,
    pub labels: Option<Labels>,
    options: Option<Labels>,
}

impl Volume {
    /// Returns the folder with the volume's data. Fails if the volume has a driver or options, or
    /// the folder is not accessible.
    pub fn folder(&self) -> Result<&Path, Status> {
        let why =
            if self.driver != "local" || self.options.as_ref().is_some_and(|all| !all.is_empty()) {
                "has a driver or its options, so its data is not in the engine's folder"
            } else if !self.mountpoint.is_dir() {
                "is in a folder that skepd cannot read; run skepd as root on the host"
            } else {
                return Ok(&self.mountpoint);
            };
        Err(Status::failed_precondition(format!("volume {} {why}", self.name)))
    }

    /// Returns the host path that the volume binds, if it binds one.
    fn bound_path(&self) -> Option<&Path> {
        let options = self.options.as_ref().filter(|_| self.driver == "local")?;
        options
            .get("device")
            .filter(|_| options.get("o").is_some_and(|o| binds_device(o)))
            .map(Path::new)
    }

    /// Returns whether the data is on this machine: the driver is `local`, and the `type` option
    /// names no shared file system.
    pub fn is_local(&self) -> bool {
        let kind = self.options.as_ref().and_then(|options| options.get("type"));
        self.driver == "local"
            && !kind.is_some_and(|kind| skep_proto::local_data::is_shared_type(kind))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Container {
    pub id: String,
    names: Option<Vec<String>>,
    #[serde(rename = "ImageID", default)]
    pub image_id: String,
    /// The name of the image, or its ID if the name has passed to another one.
    #[serde(default)]
    pub image: String,
    state: String,
    pub mounts: Option<Vec<super::anonymous::Mount>>,
    labels: Option<Labels>,
    network_settings: Option<NetworkSettings>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NetworkSettings {
    networks: Option<BTreeMap<String, IgnoredAny>>,
}

impl Container {
    pub fn name(&self) -> &str {
        self.names.iter().flatten().next().map_or(&self.id, |name| name.trim_start_matches('/'))
    }

    pub fn is_running(&self) -> bool {
        matches!(self.state.as_str(), "running" | "paused" | "restarting")
    }

    pub fn is_paused(&self) -> bool {
        self.state == "paused"
    }

    pub fn is_task(&self) -> bool {
        self.task_id().is_some()
    }

    /// A holder has the mounts of its real container, and never uses them.
    pub fn is_holder(&self) -> bool {
        self.mounts
            .iter()
            .flatten()
            .any(|it| is_mount_of_holder(&it.source, it.destination.as_ref()))
    }

    /// Whether a holder has created it.
    pub fn is_real(&self) -> bool {
        self.label(HELD_BY_LABEL).is_some()
    }

    pub fn has_network(&self, name: &str) -> bool {
        let networks = self.network_settings.as_ref().and_then(|it| it.networks.as_ref());
        networks.is_some_and(|networks| networks.contains_key(name))
    }

    pub fn task_id(&self) -> Option<&str> {
        self.label(TASK_LABEL)
    }

    pub fn label(&self, key: &str) -> Option<&str> {
        self.labels.as_ref()?.get(key).map(String::as_str)
    }
}

/// An event of a container.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Event {
    #[serde(rename = "timeNano")]
    pub unix_nanos: i64,
    #[serde(rename = "Actor")]
    pub container: Actor,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Actor {
    /// The container's labels, and the details of the event.
    #[serde(rename = "Attributes")]
    pub attributes: Labels,
}

#[derive(Clone)]
pub struct Docker(pub Engine);

impl Docker {
    pub async fn volumes(&self) -> Result<Vec<Volume>, Status> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct List {
            volumes: Option<Vec<Volume>>,
        }
        Ok(self.read::<List>(get("/volumes")).await?.volumes.unwrap_or_default())
    }

    pub async fn volume(&self, name: &str) -> Result<Option<Volume>, Status> {
        match self.read(get(&format!("/volumes/{name}"))).await {
            Err(status) if status.code() == tonic::Code::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    /// Returns the volume of this name if there is one.
    pub async fn create(&self, name: &str, labels: &Labels) -> Result<Volume, Status> {
        self.read(post(
            "/volumes/create",
            &json!({ "Name": name, "Driver": "local", "Labels": labels }),
        ))
        .await
    }

    /// Returns all containers that mount the volume, or that can write into the host path.
    pub async fn containers(&self, name: &str) -> Result<Vec<Container>, Status> {
        let Some(path) = data_names::path(name).map(Path::to_owned) else {
            return self.containers_with(&json!({ "volume": [name] })).await;
        };
        let bound = self.bound_volumes(&path).await?;
        let mut all = self.containers_with(&json!({})).await?;
        blocking(move || {
            let path = resolved(&path);
            all.retain(|container| {
                let mut written = container.mounts.iter().flatten().filter(|all| all.is_writable);
                written.any(|mount| {
                    bound.contains(&mount.name) || resolved(&mount.source).starts_with(&path)
                })
            });
            Ok(all)
        })
        .await
    }

    /// Returns the names of the volumes that bind the host path, or a part of it.
    pub async fn bound_volumes(&self, path: &Path) -> Result<Vec<String>, Status> {
        let (mut volumes, path) = (self.volumes().await?, path.to_owned());
        blocking(move || {
            let path = resolved(&path);
            volumes.retain(|it| it.bound_path().is_some_and(|it| resolved(it).starts_with(&path)));
            Ok(volumes.into_iter().map(|volume| volume.name).collect())
        })
        .await
    }

    /// Fails if the volume exists, and does not bind the host path. The engine ignores the options
    /// of a mount once it has created the volume.
    pub async fn check_binds(&self, name: &str, path: &str) -> Result<(), Status> {
        let Some(volume) = self.volume(name).await? else { return Ok(()) };
        let (bound, wanted) = (volume.bound_path().map(Path::to_owned), PathBuf::from(path));
        if blocking(move || Ok(bound.is_some_and(|it| resolved(&it) == resolved(&wanted)))).await? {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "volume {name} was created with other options, so its data is not in {path}; write the \
             options that 'docker volume inspect {name}' shows, or give the volume another name"
        )))
    }

    pub async fn containers_with(&self, filters: &Value) -> Result<Vec<Container>, Status> {
        let filters = encoded(&filters.to_string());
        self.read(get(&format!("/containers/json?all=1&filters={filters}"))).await
    }

    /// Returns those of the engine's last 256 events that match the filters, the oldest first.
    pub async fn past_events(&self, filters: &Value) -> Result<Vec<Event>, Status> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let (seconds, nanos) = (now.as_secs(), now.subsec_nanos());
        let filters = encoded(&filters.to_string());
        let request = get(&format!("/events?since=1&until={seconds}.{nanos:09}&filters={filters}"));
        let lines = self.0.call(request, EVENTS_TIMEOUT).await.map_err(failed)?;
        let events = serde_json::Deserializer::from_slice(&lines).into_iter();
        events.collect::<Result<_, _>>().map_err(|error| Status::internal(error.to_string()))
    }

    /// Removes a volume or a container.
    pub async fn delete(&self, path: &str) -> Result<(), Status> {
        let mut request = get(path);
        *request.method_mut() = Method::DELETE;
        match self.0.call(request, TIMEOUT).await {
            Err(error) if error.status() != StatusCode::NOT_FOUND => Err(failed(error)),
            _ => Ok(()),
        }
    }

    /// Removes a stopped container. The engine refuses that while it is removing it itself, as it
    /// does with the containers of removed tasks.
    pub async fn remove_container(&self, id: &str) -> Result<(), Status> {
        let path = format!("/containers/{id}");
        if self.delete(&path).await.is_ok() {
            return Ok(());
        }

        let state = self.read::<Value>(get(&format!("{path}/json"))).await;
        if state.is_ok_and(|container| container["State"]["Status"] == "removing") {
            // The second attempt reports a failure.
            let wait = post(&format!("{path}/wait?condition=removed"), &json!({}));
            let _ = self.read::<Value>(wait).await;
        }
        self.delete(&path).await
    }

    /// Returns the names of the engine's local networks, which do not belong to the swarm.
    pub async fn local_networks(&self) -> Result<Vec<String>, Status> {
        let all: Vec<Value> = self.read(get("/networks")).await?;
        let local = all.iter().filter(|network| network["Scope"] == "local");
        Ok(local.filter_map(|network| Some(network["Name"].as_str()?.to_owned())).collect())
    }

    pub async fn info(&self) -> Result<Value, Status> {
        self.read(get("/info")).await
    }

    /// Returns the digest and the volumes of an image; `None` if the engine lacks it. The digest is
    /// empty if the image is from no registry.
    pub async fn image(&self, name: &str) -> Result<Option<(String, ImageVolumes)>, Status> {
        let Some(image) = ImageReference::parse(name) else { return Ok(None) };
        let found = match self.read::<Value>(get(&format!("/images/{}/json", encoded(name)))).await
        {
            Err(status) if status.code() == tonic::Code::NotFound => return Ok(None),
            found => found?,
        };
        let pulled = found["RepoDigests"].as_array().into_iter().flatten();
        let mut pulled = pulled.filter_map(|name| ImageReference::parse(name.as_str()?));
        let own = pulled.find(|other| {
            (other.registry(), other.repository()) == (image.registry(), image.repository())
        });
        let digest = own.and_then(|pulled| pulled.digest).unwrap_or_default().to_owned();

        let declared = found["Config"]["Volumes"].as_object().into_iter().flatten();
        let paths = declared.map(|(path, _)| path.clone()).collect();
        Ok(Some((digest, ImageVolumes { paths })))
    }

    /// Pulls an image, unless the engine has it.
    pub async fn pull(&self, image: &str, registry_auth: &str) -> Result<(), Status> {
        let inspect = || self.read::<Value>(get(&format!("/images/{}/json", encoded(image))));
        if inspect().await.is_ok() {
            return Ok(());
        }
        // Without a tag, the engine would pull all tags.
        let has_version = image.rsplit('/').next().is_some_and(|name| name.contains(':'));
        let tag = if has_version { "" } else { "&tag=latest" };
        let mut request = get(&format!("/images/create?fromImage={}{tag}", encoded(image)));
        *request.method_mut() = Method::POST;
        if let Ok(value) = registry_auth.parse() {
            request.headers_mut().insert("x-registry-auth", value);
        }
        let mut progress =
            self.0.pass(request).await.map_err(failed)?.into_body().into_data_stream();
        let mut last = Value::Null;
        while let Some(Ok(lines)) = progress.next().await {
            last = serde_json::Deserializer::from_slice(&lines)
                .into_iter()
                .map_while(Result::ok)
                .last()
                .unwrap_or(last);
        }
        // `error` is deprecated, and `message` is that of a refused request.
        let texts = [&last["errorDetail"]["message"], &last["error"], &last["message"]];
        let why = texts.into_iter().find_map(Value::as_str).unwrap_or("the pull broke off");
        inspect()
            .await
            .map(drop)
            .map_err(|_| Status::failed_precondition(format!("cannot pull {image}: {why}")))
    }

    pub async fn read<T: DeserializeOwned>(&self, request: Request) -> Result<T, Status> {
        let json = self.0.call(request, TIMEOUT).await.map_err(failed)?;
        serde_json::from_slice(&json).map_err(|error| Status::internal(error.to_string()))
    }
}

fn resolved(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Generates a random name for one of Skep's own volumes.
pub fn generate_name(prefix: &str) -> String {
    format!("{prefix}{:016x}", rand::random::<u64>())
}

pub fn is_generated_name(prefix: &str, name: &str) -> bool {
    name.strip_prefix(prefix).is_some_and(|digits| {
        digits.len() == 16 && digits.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
    })
}

pub fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

pub fn failed(error: ApiError) -> Status {
    match error.status() {
        StatusCode::NOT_FOUND => Status::not_found(error.to_string()),
        StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE => {
            Status::unavailable(error.to_string())
        }
        _ => Status::failed_precondition(error.to_string()),
    }
}
