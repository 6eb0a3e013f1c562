//! The files that a container has written outside its volumes. They end with the container.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use jiff::Timestamp;
use serde_json::Value;
use skep_compose::shell_word;
use skep_ctl_base::errors::{Failure, one_line};
use skep_deployer::content::listed;
use skep_docker_client::FileChange;

use super::{container::ComposeContainer, differences::Difference, machine::Machine};

/// Programs expect to lose what they have in these folders.
const TEMPORARY_PATHS: [&str; 8] =
    ["/dev", "/proc", "/run", "/sys", "/var/lock", "/var/run", "/var/spool/cron", "/var/lib/apt"];
const TEMPORARY_FOLDER_NAMES: [&str; 10] =
    [".cache", ".mongodb", ".npm", "__pycache__", "cache", "caches", "log", "logs", "temp", "tmp"];
const TEMPORARY_ENDINGS: [&str; 7] =
    [".cache", ".lock", ".log", ".pid", ".pyc", ".tmp", "_history"];
/// Entrypoints write the configuration in this folder at each start, so it is no reason to ask.
const CONFIGURATION_FOLDER: &str = "/etc";
/// Each examined path costs a call that mounts the container.
const EXAMINED_PATHS_MAX: usize = 200;
/// The bits of Go's `FileMode` that mark anything but a regular file.
const FILE_TYPE_BITS: u64 = 0x8f28_0000;
/// The `Kind` of a path in `docker diff`.
const MODIFIED: u64 = 0;
const DELETED: u64 = 2;
/// The repository of the images that keep such files.
const REPOSITORY: &str = "skep-saved-files";
const TAG_NAME_CHARS_MAX: usize = 100;

#[derive(Default)]
pub struct OwnFiles {
    /// The folders with files that may be data.
    data_folders: BTreeSet<PathBuf>,
    /// Whether there are any files besides caches, logs and process IDs.
    has_any: bool,
}

impl OwnFiles {
    /// Examines a container. `payloads` are the targets of its configs and secrets.
    pub async fn find(
        machine: &Machine,
        container: &ComposeContainer,
        payloads: &[PathBuf],
    ) -> Result<OwnFiles, Failure> {
        let changes: Option<Vec<FileChange>> =
            machine.engine.get(&format!("/containers/{}/changes", container.id)).await?;
        let mounted = container.mounts.iter().map(|mount| mount.destination.clone());
        let mounted = Vec::from_iter(mounted.chain(payloads.iter().cloned()));
        let paths = candidates(changes.as_deref().unwrap_or_default(), &mounted);

        let mut found =
            OwnFiles { has_any: paths.len() > EXAMINED_PATHS_MAX, ..OwnFiles::default() };
        for (kind, path) in paths.into_iter().take(EXAMINED_PATHS_MAX) {
            let folder = path.parent().filter(|folder| *folder != Path::new("/")).unwrap_or(path);
            if found.data_folders.iter().any(|known| folder.starts_with(known)) {
                continue;
            }
            let Some(stat) = machine.engine.stat(container.id.as_str(), path).await else {
                // The path may be data that the engine cannot show now.
                found.has_any = true;
                continue;
            };
            let is_file = stat.mode & FILE_TYPE_BITS == 0;
            // A new owner counts as a modification, and keeps the file's time.
            let time = |text: &str| text.parse::<Timestamp>().ok();
            let is_from_image = kind == MODIFIED && time(&stat.mtime) < time(&container.created);
            if !is_file || stat.size == 0 || is_from_image {
                continue;
            }

            found.has_any = true;
            if !path.starts_with(CONFIGURATION_FOLDER) {
                found.data_folders.retain(|known| !known.starts_with(folder));
                found.data_folders.insert(folder.to_owned());
            }
        }
        Ok(found)
    }

    /// Describes the loss, if the container may have data. `key` names its service, and `apply` is
    /// the command that gives the service a new mount.
    pub fn difference(
        &self,
        key: &str,
        container: &ComposeContainer,
        apply: &str,
    ) -> Option<Difference> {
        let first = self.data_folders.first()?;
        let folders = self.data_folders.iter().map(|folder| folder.display().to_string());
        let what = format!(
            "it would start without the files that it has written outside its volumes, in {}",
            listed(folders.collect(), ", ")
        );
        let remedy = format!(
            "to keep them, run 'docker cp {} - | tar -x --numeric-owner' as root, mount the copy \
             at {}, and run '{apply}'",
            shell_word(&format!("{}:{}", container.name(), first.display())),
            first.display()
        );
        Some(Difference::new(key, what, remedy))
    }
}

/// Saves the files of a container in an image, unless it has none. Call it before the removal.
pub async fn save(
    machine: &Machine,
    container: &ComposeContainer,
    payloads: &[PathBuf],
) -> Result<(), Failure> {
    if !OwnFiles::find(machine, container, payloads).await?.has_any {
        return Ok(());
    }
    let tag = format!("{:.TAG_NAME_CHARS_MAX$}-{}", container.name(), container.short_id());
    let path = format!("/commit?container={}&repo={REPOSITORY}&tag={tag}", container.id);
    machine.engine.post(&path, &Value::Null).await?;

    let name = one_line(container.name());
    eprintln!(
        "Note: what {name} has written outside its volumes is in the image {REPOSITORY}:{tag}"
    );
    Ok(())
}

/// Returns the changed paths that may be files of value, each with its kind. New paths outside the
/// configuration come first.
fn candidates<'c>(changes: &'c [FileChange], mounted: &[PathBuf]) -> Vec<(u64, &'c Path)> {
    let mut paths = Vec::from_iter(changes.iter().map(|change| (change.kind, &*change.path)));
    let folders = BTreeSet::from_iter(paths.iter().filter_map(|(_, path)| path.parent()));

    paths.retain(|(kind, path)| {
        let is_mounted = mounted.iter().any(|target| path.starts_with(target));
        *kind != DELETED && !folders.contains(path) && !is_mounted && !is_temporary(path)
    });
    paths.sort_by_key(|(kind, path)| (path.starts_with(CONFIGURATION_FOLDER), *kind == MODIFIED));
    paths
}

fn is_temporary(path: &Path) -> bool {
    let lower = path.to_string_lossy().to_lowercase();
    TEMPORARY_PATHS.iter().any(|folder| path.starts_with(folder))
        || lower.split('/').any(|name| TEMPORARY_FOLDER_NAMES.contains(&name))
        || TEMPORARY_ENDINGS.iter().any(|ending| lower.ends_with(ending))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn caches_logs_process_ids_and_mounts_are_not_examined() {
        let changes = [
            (0, "/etc"),
            (0, "/etc/nginx.conf"),
            (1, "/run/nginx.pid"),
            (1, "/var/cache/nginx/client_temp"),
            (1, "/app/__pycache__/main.pyc"),
            (1, "/app/server.log"),
            (2, "/app/removed"),
            (1, "/data"),
            (1, "/var/lib/grafana"),
            (1, "/var/lib/grafana/grafana.db"),
        ];
        let changes =
            Value::from_iter(changes.map(|(kind, path)| json!({ "Kind": kind, "Path": path })));

        let changes: Vec<FileChange> = skep_docker_client::typed(&changes);
        let paths = candidates(&changes, &["/data".into()]);

        let expected = [(1, "/var/lib/grafana/grafana.db"), (0, "/etc/nginx.conf")];
        assert_eq!(paths, expected.map(|(kind, path)| (kind, Path::new(path))));
    }
}
