//! The anonymous volumes of tasks. An engine makes one for each `VOLUME` of an image that has no
//! mount, and a new task gets an empty one.

use std::path::{Path, PathBuf};

use skep_docker_client::{ContainerSummary, is_generated_id};
use skep_host::spawn_blocking;
use skep_proto::skep::AnonymousVolume;

/// A volume with more folders than these counts as having files.
const FOLDERS_MAX: usize = 100;

/// Returns the anonymous volumes that contain files and belong to tasks among these containers.
pub async fn with_files(
    containers: &[ContainerSummary],
    engine_folder: &Path,
) -> Vec<AnonymousVolume> {
    let mut found: Vec<(AnonymousVolume, PathBuf)> = Vec::new();
    for container in containers.iter().filter(|container| !container.is_holder()) {
        let Some(task_id) = container.task_id() else { continue };
        for mount in container.mounts.iter().filter(|mount| is_generated_id(&mount.name)) {
            // Some engines leave the folder of a volume out of their list.
            let folder = engine_folder.join("volumes").join(&mount.name).join("_data");
            let path = mount.destination.display().to_string();
            found.push((AnonymousVolume { task_id: task_id.to_owned(), path }, folder));
        }
    }
    if found.is_empty() {
        return Vec::new();
    }
    let read = spawn_blocking(move || {
        found.retain(|(_, folder)| has_files(folder));
        Vec::from_iter(found.into_iter().map(|(volume, _)| volume))
    });
    read.await.unwrap_or_default()
}

/// Returns whether a volume contains files. Empty folders do not count, because many images put
/// some in a volume that is never used.
fn has_files(volume: &Path) -> bool {
    let (mut unread, mut folders) = (vec![volume.to_owned()], 0);
    while let Some(folder) = unread.pop() {
        for entry in folder.read_dir().into_iter().flatten().flatten() {
            folders += 1;
            if folders > FOLDERS_MAX || !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                return true;
            }
            unread.push(entry.path());
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use skep_docker_client::TASK_LABEL;

    #[tokio::test]
    async fn only_anonymous_volumes_of_tasks_with_files_are_found() {
        let root = tempfile::tempdir().unwrap();
        let mount = |name: &str, path: &str, has_file: bool| {
            let folder = root.path().join("volumes").join(name).join("_data/folder");
            std::fs::create_dir_all(&folder).unwrap();
            if has_file {
                std::fs::write(folder.join("file"), "").unwrap();
            }
            json!({ "Type": "volume", "Name": name, "Source": "", "Destination": path })
        };
        let mounts = json!([
            mount(&"a".repeat(64), "/full", true),
            mount(&"b".repeat(64), "/empty", false),
            mount("data", "/named", true),
            { "Type": "bind", "Source": "/srv", "Destination": "/bound" },
        ]);
        let list = json!([
            { "Id": "1", "State": "running", "Labels": { TASK_LABEL: "task" }, "Mounts": mounts },
            { "Id": "2", "State": "running", "Labels": {}, "Mounts": mounts },
            { "Id": "3", "State": "running", "Labels": { TASK_LABEL: "other" }, "Mounts": null },
        ]);
        assert_eq!(
            with_files(&skep_docker_client::typed::<Vec<_>>(&list), root.path()).await,
            [AnonymousVolume { task_id: "task".into(), path: "/full".into() }]
        );
    }
}
