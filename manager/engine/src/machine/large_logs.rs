//! Finds the containers whose log files are large.

use std::{
    cmp::Reverse,
    fs,
    path::{Path, PathBuf},
};

use skep_docker_client::ContainerSummary;
use skep_host::spawn_blocking;
use skep_proto::skep::LargeLog;

use crate::containers::checked_id;

/// The size from which a log counts as large: ten times what a rotated log keeps.
const LARGE_BYTES_MIN: u64 = 1 << 30;
const REPORTED_MAX: usize = 3;

/// Returns the largest logs of the containers in the engine's list. `data` is the engine's data
/// folder.
pub async fn in_list(listed: &[ContainerSummary], data: &Path) -> Vec<LargeLog> {
    let file = |container: &ContainerSummary| {
        let id = checked_id(&container.id).ok()?;
        let log = LargeLog {
            container_name: container.name().to_owned(),
            task_id: container.task_id().unwrap_or_default().to_owned(),
            size_bytes: 0,
        };
        Some((data.join(format!("containers/{id}/{id}-json.log")), log))
    };
    let files = Vec::from_iter(listed.iter().filter_map(file));
    spawn_blocking(move || largest(files)).await.unwrap_or_default()
}

fn largest(files: Vec<(PathBuf, LargeLog)>) -> Vec<LargeLog> {
    let sized = files.into_iter().filter_map(|(path, log)| {
        let size_bytes = fs::metadata(path).ok()?.len();
        (size_bytes >= LARGE_BYTES_MIN).then_some(LargeLog { size_bytes, ..log })
    });
    let mut large = Vec::from_iter(sized);
    large.sort_by_key(|log| Reverse(log.size_bytes));
    large.truncate(REPORTED_MAX);
    large
}
