//! The container of a drill. It is no task, so the swarm gives it no address and no route.

use std::{
    fs::{self, DirBuilder, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::{Value, json};
use skep_client::demux::Demux;
use skep_docker_client::{Engine, Method, is_generated_id, optional};
use skep_proto::skep::{DrillCommand, DrillFile};
use skep_restic::Progress;
use tokio::io::AsyncWrite;
use tonic::Status;
use tracing::debug;

use super::config::{Restored, of_container};
use crate::{
    Volumes,
    backups::{
        Done,
        exec::{self, Exit, one_line},
    },
    docker::{generate_name, is_generated_name},
    streams::blocking,
};

/// The label of a drill's container. Its value is the name of the drill's temporary volume.
const LABEL: &str = "skep.drill";
const NAME_PREFIX: &str = "skep-drill-";
/// The folder for a drill's secrets. It is in memory, like the secrets of tasks.
const SECRETS_FOLDER: &str = "/dev/shm";
const LOG_LINES: u32 = 5;
/// The grace period for stopping the container. A database that is killed after it recovers from
/// its log when it starts.
const STOP_SECONDS: u32 = 60;

/// The outcome of running a command in the drill's container.
pub enum Ran {
    Command(Exit),
    /// The text has the exit code and the last output of the container.
    ContainerExited(String),
}

pub struct DrillContainer {
    docker: Engine,
    name: String,
}

impl DrillContainer {
    pub async fn start(
        docker: &Engine,
        command: &DrillCommand,
        restored: &Restored,
        temporary_name: &str,
    ) -> Done<DrillContainer> {
        let container = DrillContainer { docker: docker.clone(), name: generate_name(NAME_PREFIX) };
        let name = &container.name;
        let folder = secrets_folder(name);
        let binds = command.files.iter().enumerate().map(|(index, file)| {
            let target = file.target.as_ref().map_or("", |target| &target.name);
            format!("{}/{index}:{target}:ro,Z", folder.display())
        });
        let binds: Vec<String> = binds.collect();
        let labels = json!({ LABEL: temporary_name });
        let (order, restored) = (command.clone(), restored.clone());
        let config = blocking(move || of_container(&order, &restored, binds, labels)).await?;
        docker.post(&format!("/containers/create?name={name}"), &config).await?;
        // The files are written only when the container exists, so that they are removed with it.
        let files = command.files.clone();
        blocking(move || write_files(&folder, &files)).await?;
        container.docker.act(name, "start").await?;
        Ok(container)
    }

    pub async fn restart(&self) -> Done {
        self.stop().await?;
        Ok(self.docker.act(&self.name, "start").await?)
    }

    pub async fn run(&self, words: &[String], stdout: impl AsyncWrite + Unpin) -> Done<Ran> {
        let progress = Progress::default();
        let exit = exec::run(&self.docker, &self.name, words, stdout, &progress).await;
        if exit.as_ref().is_ok_and(|exit| exit.code == 0) {
            return exit.map(Ran::Command);
        }
        // The engine reports the end of a container a moment after it has refused the command.
        if !exit.as_ref().is_ok_and(|exit| exit.code < 126) {
            let _ = self.docker.within(Duration::from_secs(3)).act(&self.name, "wait").await;
        }
        match self.end().await? {
            Some(end) => Ok(Ran::ContainerExited(end)),
            None => exit.map(Ran::Command),
        }
    }

    pub async fn stop(&self) -> Done {
        Ok(self.docker.act(&self.name, &format!("stop?t={STOP_SECONDS}")).await?)
    }

    /// Returns the host folder of the anonymous volume that is mounted at `path`.
    pub async fn folder_at(&self, path: &str) -> Done<PathBuf> {
        for mount in self.docker.container(&self.name).await?.mounts {
            if mount.destination == Path::new(path) && is_generated_id(&mount.name) {
                return Ok(mount.source);
            }
        }
        Err(Status::failed_precondition(format!("the container has no new volume at {path}")))
    }

    pub async fn remove(self) -> Done {
        remove(&self.docker, &self.name).await
    }

    /// Says how the container has ended. `None` while it runs.
    pub async fn end(&self) -> Done<Option<String>> {
        let name = &self.name;
        let state = self.docker.container(name).await?.state;
        if state.running {
            return Ok(None);
        }
        if state.oom_killed {
            return Err(Status::resource_exhausted("the container of the drill ran out of memory"));
        }
        let logs = format!("/containers/{name}/logs?stdout=1&stderr=1&tail={LOG_LINES}");
        let mut frames =
            self.docker.call(Method::GET, &logs, &Value::Null).await.unwrap_or_default();
        let mut demux = Demux::default();
        let mut output = Vec::new();
        while let Some((_, piece)) = demux.next(&mut frames) {
            output.extend_from_slice(&piece);
        }
        let output = one_line(&output);
        let separator = if output.is_empty() { "" } else { ": " };
        Ok(Some(format!("the container exited with code {}{separator}{output}", state.exit_code)))
    }
}

impl Volumes {
    /// Removes the containers of drills that no longer run. The next pass repeats a failed removal.
    pub(crate) async fn remove_ended_drills(&self) {
        let all = self.docker.containers(&json!({ "label": [LABEL] })).await;
        for container in all.unwrap_or_default() {
            // The label alone proves nothing: a spec can give its tasks the label, but not the
            // name.
            if !is_generated_name(NAME_PREFIX, container.name()) || container.is_task() {
                continue;
            }
            // A drill runs as long as its transfer needs the temporary volume.
            if container.label(LABEL).is_some_and(|name| self.transfers.lock().needs(name)) {
                continue;
            }
            if let Err(status) = remove(&self.docker, container.name()).await {
                debug!(%status, "cannot remove the container of a drill");
            }
        }
    }
}

async fn remove(docker: &Engine, name: &str) -> Done {
    let folder = secrets_folder(name);
    blocking(move || if folder.try_exists()? { fs::remove_dir_all(folder) } else { Ok(()) })
        .await?;
    Ok(optional(docker.delete(&format!("/containers/{name}?force=1&v=1")).await).map(drop)?)
}

fn secrets_folder(container_name: &str) -> PathBuf {
    Path::new(SECRETS_FOLDER).join(container_name)
}

fn write_files(folder: &Path, files: &[DrillFile]) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(folder)?;
    for (index, file) in files.iter().enumerate() {
        let path = folder.join(index.to_string());
        let target = file.target.clone().unwrap_or_default();
        fs::write(&path, &file.data)?;
        chown(&path, target.uid.parse().ok(), target.gid.parse().ok())?;
        fs::set_permissions(&path, Permissions::from_mode(target.mode & 0o777))?;
    }
    Ok(())
}
