//! What the engine's answers mean for volumes and host paths: where the data is, and who uses it.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use skep_docker_client::{ContainerSummary, EngineError, Volume, optional};
use skep_docker_json::image::ImageReference;
use skep_objects::{backups::data_names, volumes::host_paths::binds_device};
use skep_proto::{local_data::is_shared_type, skep::ImageVolumes};
use tonic::Status;

use super::{Volumes, streams::blocking};

/// Where the data of a volume is.
pub trait LocalVolume {
    /// Returns the folder with the volume's data. Fails if the volume has a driver or options, or
    /// the folder is not accessible.
    fn folder(&self) -> Result<&Path, Status>;

    /// Returns whether the data is on this machine: the driver is `local`, and the `type` option
    /// names no shared file system.
    fn is_local(&self) -> bool;
}

impl LocalVolume for Volume {
    fn folder(&self) -> Result<&Path, Status> {
        let why = if self.driver != "local" || !self.options.is_empty() {
            "has a driver or its options, so its data is not in the engine's folder"
        } else if !self.mountpoint.is_dir() {
            "is in a folder that skepd cannot read; run skepd as root on the host"
        } else {
            return Ok(&self.mountpoint);
        };
        Err(Status::failed_precondition(format!("volume {} {why}", self.name)))
    }

    fn is_local(&self) -> bool {
        self.driver == "local" && !self.options.get("type").is_some_and(|it| is_shared_type(it))
    }
}

/// Returns the host path that the volume binds, if it binds one. Blocks.
fn bound_path(Volume { driver, options, .. }: &Volume) -> Option<PathBuf> {
    let is_bind = driver == "local" && binds_device(options.get("o")?);
    options.get("device").filter(|_| is_bind).map(|device| resolved(Path::new(device)))
}

impl Volumes {
    /// Returns all containers that mount the volume, or that can write into the host path.
    pub(super) async fn users_of(&self, name: &str) -> Result<Vec<ContainerSummary>, Status> {
        let Some(path) = data_names::path(name).map(Path::to_owned) else {
            return Ok(self.docker.containers(&json!({ "volume": [name] })).await?);
        };
        let bound = self.bound_volumes(&path).await?;
        let mut all = self.docker.containers(&Value::Null).await?;
        blocking(move || {
            let path = resolved(&path);
            all.retain(|container| {
                let mut written = container.mounts.iter().filter(|mount| mount.is_writable);
                written
                    .any(|it| bound.contains(&it.name) || resolved(&it.source).starts_with(&path))
            });
            Ok(all)
        })
        .await
    }

    /// Returns the names of the volumes that bind the host path, or a part of it.
    pub(super) async fn bound_volumes(&self, path: &Path) -> Result<Vec<String>, Status> {
        let (mut volumes, path) = (self.docker.volumes(&Value::Null).await?, path.to_owned());
        blocking(move || {
            let path = resolved(&path);
            volumes.retain(|volume| bound_path(volume).is_some_and(|it| it.starts_with(&path)));
            Ok(volumes.into_iter().map(|volume| volume.name).collect())
        })
        .await
    }

    /// Fails if the volume exists, and does not bind the host path. The engine ignores the options
    /// of a mount once it has created the volume.
    pub(super) async fn check_binds(&self, name: &str, path: &str) -> Result<(), Status> {
        let Some(volume) = self.docker.volume(name).await? else { return Ok(()) };
        let wanted = PathBuf::from(path);
        if blocking(move || Ok(bound_path(&volume) == Some(resolved(&wanted)))).await? {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "volume {name} was created with other options, so its data is not in {path}; write the \
             options that 'docker volume inspect {name}' shows, or give the volume another name"
        )))
    }

    /// Removes a stopped container. The engine refuses that while it is removing it itself, as it
    /// does with the containers of removed tasks.
    pub(super) async fn remove_container(&self, id: &str) -> Result<(), Status> {
        let remove = async || optional(self.docker.delete(&format!("/containers/{id}")).await);
        if remove().await.is_ok() {
            return Ok(());
        }
        if self.docker.container(id).await.is_ok_and(|it| it.state.status == "removing") {
            // The second attempt reports a failure.
            let _ = self.docker.act(id, "wait?condition=removed").await;
        }
        Ok(remove().await.map(drop)?)
    }

    /// Returns the digest and the volumes of an image; `None` if the engine lacks it. The digest is
    /// empty if the image is from no registry.
    pub(super) async fn image(&self, name: &str) -> Result<Option<(String, ImageVolumes)>, Status> {
        let Some(image) = ImageReference::parse(name) else { return Ok(None) };
        let Some(found) = optional(self.docker.image(name).await)? else { return Ok(None) };
        let mut pulled = found.repo_digests.iter().filter_map(|name| ImageReference::parse(name));
        let own = pulled.find(|other| {
            (other.registry(), other.repository()) == (image.registry(), image.repository())
        });
        let digest = own.and_then(|pulled| pulled.digest).unwrap_or_default().to_owned();
        Ok(Some((digest, ImageVolumes { paths: found.config.volumes.keys().cloned().collect() })))
    }

    /// Pulls an image, unless the engine has it.
    pub(super) async fn pull(&self, image: &str, registry_auth: &str) -> Result<(), Status> {
        if self.docker.image(image).await.is_ok() {
            return Ok(());
        }
        let pulled = self.docker.pull(image, registry_auth).await;
        let Err(missing) = self.docker.image(image).await else { return Ok(()) };
        let why = match pulled.err().unwrap_or(missing) {
            EngineError::Refused { message, .. } => message,
            unreachable => return Err(unreachable.into()),
        };
        Err(Status::failed_precondition(format!("cannot pull {image}: {why}")))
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
