//! The containers that are no tasks, and can write to the data of one. Pure.

use std::path::{Path, PathBuf};

use skep_objects::host_paths::is_of_system;
use skep_proto::skep::ForeignWriter;

use crate::volumes::{anonymous::Mount, docker::Container};

const SERVICE_NAME_LABEL: &str = "com.docker.swarm.service.name";

/// A container with a writable mount of a task's data.
pub struct Suspect {
    /// What is reported if it writes.
    pub writer: ForeignWriter,
    pub container_id: String,
    /// Where the container has the data.
    pub path: PathBuf,
    pub has_same_image: bool,
}

impl Suspect {
    /// Identifies the container and the data, whichever task has that.
    pub fn key(&self) -> (String, String) {
        (self.container_id.clone(), self.writer.data.clone())
    }
}

/// Returns a suspect for each such container, service and piece of data.
pub fn suspects(containers: &[Container]) -> Vec<Suspect> {
    let others = Vec::from_iter(containers.iter().filter(|it| !it.is_task() && it.is_running()));
    let mut suspects = Vec::new();
    for task in containers {
        let Some(task_id) = task.task_id() else { continue };
        for data in writable(task).filter(|mount| is_data(mount)) {
            for other in &others {
                let Some(path) = writable(other).find_map(|mount| path_of(data, mount)) else {
                    continue;
                };
                let name = if data.name.is_empty() {
                    data.source.to_string_lossy()
                } else {
                    (&data.name).into()
                };
                let writer = ForeignWriter {
                    container_name: other.name().to_owned(),
                    task_id: task_id.to_owned(),
                    data: name.into_owned(),
                    is_copy: is_copy(other, task),
                };
                let (container_id, has_same_image) =
                    (other.id.clone(), other.image_id == task.image_id);
                let suspect = Suspect { writer, container_id, path, has_same_image };
                suspects.push((task.label(SERVICE_NAME_LABEL), suspect));
            }
        }
    }
    suspects.sort_by_cached_key(|(service, it)| (it.key(), *service));
    suspects.dedup_by_key(|(service, suspect)| (suspect.key(), *service));
    suspects.into_iter().map(|(_, suspect)| suspect).collect()
}

fn writable(container: &Container) -> impl Iterator<Item = &Mount> {
    container.mounts.iter().flatten().filter(|mount| mount.is_writable)
}

fn is_data(mount: &Mount) -> bool {
    let is_host_path =
        || mount.source.is_absolute() && !is_of_system(&mount.source.to_string_lossy());
    !mount.name.is_empty() || is_host_path()
}

/// Returns where the mount of another container shows all of a task's data. A mount of a folder
/// below the data is left out: that task is a file manager or the like, and the folder not its own.
fn path_of(data: &Mount, mount: &Mount) -> Option<PathBuf> {
    let destination = Path::new(&mount.destination);
    // Some engines leave the folder of a volume out of their list.
    if !data.name.is_empty() && data.name == mount.name {
        return Some(destination.into());
    }
    let below =
        data.source.strip_prefix(&mount.source).ok().filter(|_| mount.source.is_absolute())?;
    Some(destination.components().chain(below.components()).collect())
}

/// Whether `docker compose up` has started the container for the service of the task.
fn is_copy(other: &Container, task: &Container) -> bool {
    let label = |name: &str| other.label(&format!("com.docker.compose.{name}"));
    let service =
        label("project").zip(label("service")).map(|(project, key)| format!("{project}_{key}"));
    service.is_some()
        && service.as_deref() == task.label(SERVICE_NAME_LABEL)
        && label("oneoff") == Some("False")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::socket_mounts::TASK_LABEL;

    /// Builds a running container from a mount in the syntax of `docker run -v`.
    fn container(name: &str, labels: Value, mount: &str) -> Container {
        let parts = Vec::from_iter(mount.split(':'));
        let (volume, source) = match parts[0] {
            path if path.starts_with('/') => ("", path.to_owned()),
            volume => (volume, format!("/var/lib/docker/volumes/{volume}/_data")),
        };
        let mount = json!({ "Name": volume, "Source": source, "Destination": parts[1], "RW": parts.len() == 2 });
        let listed = json!({ "Id": name, "State": "running", "Labels": labels, "Mounts": [mount] });
        serde_json::from_value(listed).unwrap()
    }

    fn task(id: &str, mount: &str) -> Container {
        container(id, json!({ TASK_LABEL: id, SERVICE_NAME_LABEL: "shop_db" }), mount)
    }

    #[test]
    fn a_suspect_has_a_writable_mount_of_what_a_task_writes_to() {
        for (of_task, of_other, expected) in [
            ("data:/data", "data:/mnt", Some("/mnt")),
            ("data:/data", "/var/lib/docker/volumes:/mnt", Some("/mnt/data/_data")),
            ("/srv/db:/data", "/srv/db:/mnt", Some("/mnt")),
            ("/srv/db:/data", "/srv:/mnt", Some("/mnt/db")),
            ("data:/data", "data:/mnt:ro", None),
            ("data:/data:ro", "data:/mnt", None),
            ("data:/data", "other:/data", None),
            ("/srv/db:/data", "/srv/db2:/data", None),
            ("/srv:/files", "/srv/db:/data", None),
            ("/var/run/docker.sock:/sock", "/var/run/docker.sock:/sock", None),
            ("/tmp:/tmp", "/tmp:/tmp", None),
        ] {
            let found = suspects(&[task("t", of_task), container("other", json!({}), of_other)]);
            let paths = Vec::from_iter(found.iter().map(|suspect| suspect.path.to_str().unwrap()));
            assert_eq!(paths, Vec::from_iter(expected), "{of_task} {of_other}");
        }
    }

    #[test]
    fn only_the_same_service_of_compose_is_a_copy_and_it_is_named_once() {
        for (service, is_one_off, is_copy) in
            [("db", "False", true), ("db", "True", false), ("backup", "False", false)]
        {
            let labels = json!({
                "com.docker.compose.project": "shop",
                "com.docker.compose.service": service,
                "com.docker.compose.oneoff": is_one_off,
            });
            let mount = "data:/data";
            let found =
                suspects(&[task("a", mount), task("b", mount), container("c", labels, mount)]);
            assert_eq!(Vec::from_iter(found.iter().map(|it| it.writer.is_copy)), [is_copy]);
        }
    }
}
