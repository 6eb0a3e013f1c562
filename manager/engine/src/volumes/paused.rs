//! Pauses containers for a limited time, and reports the tasks that stay paused.
//!
//! A pause ends in a task of its own, which no caller can cancel. If `skepd` ends first, a file
//! lists the containers: its unit resumes them when it has stopped, and so does its next start.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

use futures::future::join_all;
use rustix::fs::{FlockOperation, flock};
use serde_json::json;
use skep_docker::server::engine::{Engine, get, post};
use tokio::{
    sync::oneshot,
    task::JoinHandle,
    time::{Instant, timeout_at},
};
use tonic::Status;
use tracing::warn;

use super::{
    Volumes,
    docker::{failed, generate_name},
    streams::blocking,
};
use crate::pace::Pace;

/// Each file has the engine's socket, and then the ID of a container on each line. Its pause holds
/// a lock on it. A reboot ends all pauses, and empties the folder.
const LISTS_FOLDER: &str = "/run/skep/paused";
const LIST_PREFIX: &str = "pause-";
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Backups with the default limit have ended their pause long before.
const REPORT_DELAY: Duration = Duration::from_secs(30);

/// Dropping it ends the pause.
pub(super) struct Pause {
    end: oneshot::Sender<()>,
    task: JoinHandle<Option<Duration>>,
}

impl Pause {
    /// Pauses the containers until [`Pause::end`], or for `limit`.
    pub async fn begin(
        engine: &Engine,
        ids: Vec<String>,
        limit: Duration,
    ) -> Result<Pause, Status> {
        let text = format!("{}\n{}\n", engine.socket().display(), ids.join("\n"));
        let (path, lock) = blocking(move || write_list(&text)).await?;
        let (end, ended) = oneshot::channel();
        let (result_sender, result) = oneshot::channel();
        let engine = engine.clone();
        let task = tokio::spawn(async move {
            let began = Instant::now();
            let calls = join_all(ids.iter().map(|id| call(&engine, id, "pause"))).await;
            let _ = result_sender.send(calls.into_iter().collect::<Result<(), _>>());
            let is_in_time = timeout_at(began + limit, ended).await.is_ok();
            resume(&engine, &ids, &path).await;
            drop(lock);
            is_in_time.then(|| began.elapsed())
        });
        // A container may have ended since it was listed.
        let cannot = |why: &str| Status::unavailable(format!("cannot pause a task: {why}"));
        let paused = result.await.map_err(|_| cannot("skepd is stopping"))?;
        paused.map_err(|status| cannot(status.message()))?;
        Ok(Pause { end, task })
    }

    /// Returns when the limit has ended the pause.
    pub async fn expired(&mut self) {
        self.end.closed().await;
    }

    /// Resumes the containers. Returns the length of the pause; `None` if the limit had ended it.
    pub async fn end(self) -> Option<Duration> {
        drop(self.end);
        self.task.await.ok()?
    }
}

/// The file appears under its name when it is complete and locked.
fn write_list(text: &str) -> io::Result<(PathBuf, File)> {
    fs::create_dir_all(LISTS_FOLDER)?;
    let name = generate_name(LIST_PREFIX);
    let [draft, path] = [format!(".{name}"), name].map(|name| Path::new(LISTS_FOLDER).join(name));
    let mut file = File::create_new(&draft)?;
    flock(&file, FlockOperation::LockExclusive)?;
    file.write_all(text.as_bytes())?;
    fs::rename(draft, &path)?;
    Ok((path, file))
}

async fn call(engine: &Engine, id: &str, verb: &str) -> Result<(), Status> {
    let request = post(&format!("/containers/{id}/{verb}"), &json!({}));
    engine.call(request, CALL_TIMEOUT).await.map(drop).map_err(failed)
}

/// Removes the list when none of its containers is paused. Otherwise a later pass tries again.
async fn resume(engine: &Engine, ids: &[String], list: &Path) {
    let resume_one = async |id: &String| {
        let Err(status) = call(engine, id, "unpause").await else { return true };
        let is_resumed = match engine.ask(get(&format!("/containers/{id}/json"))).await {
            Ok(container) => container["State"]["Paused"] != true,
            Err(error) => error.status() == axum::http::StatusCode::NOT_FOUND,
        };
        if !is_resumed {
            warn!(container = id, %status, "cannot resume a container that a backup has paused");
        }
        is_resumed
    };
    if !join_all(ids.iter().map(resume_one)).await.contains(&false) {
        let _ = fs::remove_file(list);
    }
}

/// Resumes the containers of the pauses whose process has ended.
pub async fn resume_abandoned() {
    resume_abandoned_in(Path::new(LISTS_FOLDER)).await;
}

async fn resume_abandoned_in(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let is_list = entry.file_name().as_encoded_bytes().starts_with(LIST_PREFIX.as_bytes());
        let Ok(file) = File::open(entry.path()) else { continue };
        if !is_list || flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
            continue;
        }
        let text = io::read_to_string(&file).unwrap_or_default();
        let mut lines = text.lines().filter(|line| !line.is_empty());
        let engine = Engine::new(Path::new(lines.next().unwrap_or_default()));
        resume(&engine, &Vec::from_iter(lines.map(str::to_owned)), &entry.path()).await;
    }
}

impl Volumes {
    /// An engine reports a paused container as a running task. `since` has the time at which each
    /// task was first seen paused.
    pub(super) async fn report_paused(&self, since: &mut BTreeMap<String, Instant>, pace: &Pace) {
        let Ok(paused) = self.docker.containers_with(&json!({ "status": ["paused"] })).await else {
            return;
        };
        let paused = paused.iter().filter(|container| container.is_paused());
        let first_seen =
            |id: &str| (id.to_owned(), since.get(id).copied().unwrap_or_else(Instant::now));
        *since = paused.filter_map(|container| container.task_id()).map(first_seen).collect();
        if !since.is_empty() {
            pace.activate();
            resume_abandoned().await;
        }
        let lasting = since.iter().filter(|(_, at)| at.elapsed() >= REPORT_DELAY);
        let ids = Vec::from_iter(lasting.map(|(id, _)| id.clone()));
        self.report.send_if_modified(|report| {
            std::mem::replace(&mut report.paused_task_ids, ids) != report.paused_task_ids
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volumes::testing::containers::{Containers, Program};

    #[tokio::test]
    async fn only_a_pause_whose_process_has_ended_is_resumed() {
        let [root, lists] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let containers = Containers::new(|_| Program::Works);
        let engine = containers.start_engine(root.path());
        for (name, id) in [("pause-1", "abandoned"), ("pause-2", "held"), (".pause-3", "draft")] {
            let text = format!("{}\n{id}\n", engine.socket().display());
            fs::write(lists.path().join(name), text).unwrap();
        }
        let held = File::open(lists.path().join("pause-2")).unwrap();
        flock(&held, FlockOperation::LockExclusive).unwrap();
        resume_abandoned_in(lists.path()).await;
        assert_eq!(*containers.resumed.lock(), ["abandoned"]);
    }
}
