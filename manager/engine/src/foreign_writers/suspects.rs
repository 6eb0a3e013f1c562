//! The containers that are no tasks, and can write to the data of one. Pure.

use std::path::{Path, PathBuf};

use skep_docker_client::{ContainerSummary, Mount};
use skep_docker_json::image::ImageReference;
use skep_objects::volumes::host_paths::is_of_system;
use skep_proto::skep::{ForeignWriter, foreign_writer::Kind};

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

/// Returns a suspect for each such container, service and piece of data, apart from [`copies`].
pub fn suspects(containers: &[ContainerSummary]) -> Vec<Suspect> {
    let others = Vec::from_iter(others(containers));
    let mut suspects = Vec::new();
    for task in containers.iter().filter(|container| container.is_task()) {
        let Some(service) = task.label(SERVICE_NAME_LABEL) else { continue };
        for data in writable(task).filter(|mount| is_data(mount)) {
            for other in &others {
                let Some(path) = writable(other).find_map(|mount| path_of(data, mount)) else {
                    continue;
                };
                let own_service = compose_service(other);
                if own_service.as_deref() == Some(service) {
                    continue;
                }
                let has_same_image = has_same_image(other, task);
                let is_neighbour = own_service.is_some() && data.name.is_empty() && !has_same_image;
                let kind = if is_neighbour { Kind::Neighbour } else { Kind::Other };
                let writer = writer(other, service, data, kind);
                let container_id = other.id.clone();
                suspects.push(Suspect { writer, container_id, path, has_same_image });
            }
        }
    }
    let key = |suspect: &Suspect| (suspect.key(), suspect.writer.service_name.clone());
    suspects.sort_by_cached_key(key);
    suspects.dedup_by_key(|suspect| key(suspect));
    suspects
}

/// Returns the data of each service that Compose runs. A service of the swarm with the same name
/// may be stopped, and so have no container to compare with.
pub fn copies(containers: &[ContainerSummary]) -> Vec<ForeignWriter> {
    let mut copies = Vec::new();
    for other in others(containers) {
        let Some(service) = compose_service(other) else { continue };
        let data = writable(other).filter(|mount| is_data(mount));
        copies.extend(data.map(|data| writer(other, &service, data, Kind::Copy)));
    }
    copies
}

fn others(containers: &[ContainerSummary]) -> impl Iterator<Item = &ContainerSummary> {
    containers.iter().filter(|container| !container.is_task() && container.is_running())
}

fn writer(container: &ContainerSummary, service: &str, data: &Mount, kind: Kind) -> ForeignWriter {
    let name =
        if data.name.is_empty() { data.source.to_string_lossy() } else { (&data.name).into() };
    ForeignWriter {
        container_name: container.name().to_owned(),
        service_name: service.to_owned(),
        data: name.into_owned(),
        kind: kind.into(),
    }
}

fn writable(container: &ContainerSummary) -> impl Iterator<Item = &Mount> {
    container.mounts.iter().filter(|mount| mount.is_writable)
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

/// If `docker compose up` has started the container, returns the name of its service in a swarm.
fn compose_service(container: &ContainerSummary) -> Option<String> {
    let label = |name: &str| container.label(&format!("com.docker.compose.{name}"));
    let (project, key) = label("project").zip(label("service"))?;
    (label("oneoff")? == "False").then(|| format!("{project}_{}", key.replace('.', "-")))
}

/// Whether the containers run the same image, in any version.
fn has_same_image(one: &ContainerSummary, other: &ContainerSummary) -> bool {
    let name = |container: &ContainerSummary| {
        let reference = ImageReference::parse(&container.image)?;
        (reference.path != "sha256").then(|| reference.repository())
    };
    one.image_id == other.image_id || name(one).is_some_and(|it| Some(it) == name(other))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use skep_docker_client::TASK_LABEL;

    /// Builds a running container from a mount in the syntax of `docker run -v`.
    fn container(name: &str, labels: Value, mount: &str) -> ContainerSummary {
        let parts = Vec::from_iter(mount.split(':'));
        let (volume, source) = match parts[0] {
            path if path.starts_with('/') => ("", path.to_owned()),
            volume => (volume, format!("/var/lib/docker/volumes/{volume}/_data")),
        };
        let mount = json!({ "Name": volume, "Source": source, "Destination": parts[1], "RW": parts.len() == 2 });
        let listed = json!({ "Id": name, "State": "running", "Labels": labels, "Mounts": [mount] });
        serde_json::from_value(listed).unwrap()
    }

    fn task(id: &str, mount: &str) -> ContainerSummary {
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

    fn of_compose(service: &str, is_one_off: &str, mount: &str) -> ContainerSummary {
        let labels = json!({
            "com.docker.compose.project": "shop",
            "com.docker.compose.service": service,
            "com.docker.compose.oneoff": is_one_off,
        });
        container("c", labels, mount)
    }

    #[test]
    fn a_copy_needs_no_task_and_is_no_suspect() {
        let all = [of_compose("db", "False", "data:/data"), task("t", "data:/data")];
        assert!(suspects(&all).is_empty());
        assert_eq!(copies(&all[..1])[0].service_name, "shop_db");
        assert_eq!(
            copies(&[of_compose("db.v2", "False", "/srv:/srv")])[0].service_name,
            "shop_db-v2"
        );
        assert_eq!(copies(&[of_compose("db", "True", "data:/data")]), []);
        assert_eq!(copies(&[of_compose("db", "False", "data:/data:ro")]), []);
    }

    #[test]
    fn only_another_program_of_compose_on_a_host_path_is_a_neighbour_and_it_is_named_once() {
        for (is_one_off, image, mount, kind) in [
            ("False", "ftp", "/srv/db:/data", Kind::Neighbour),
            ("False", "postgres:17", "/srv/db:/data", Kind::Other),
            ("False", "ftp", "data:/data", Kind::Other),
            ("True", "ftp", "/srv/db:/data", Kind::Other),
        ] {
            let mut all = [task("a", mount), task("b", mount), of_compose("b", is_one_off, mount)];
            for (container, image) in all.iter_mut().zip(["postgres:18", "postgres:18", image]) {
                (container.image, container.image_id) = (image.into(), image.into());
            }
            assert_eq!(Vec::from_iter(suspects(&all).iter().map(|it| it.writer.kind())), [kind]);
        }
    }
}
