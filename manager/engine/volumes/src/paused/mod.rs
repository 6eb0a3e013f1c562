//! Pauses containers for a limited time, and reports the tasks that stay paused.
//!
//! A pause ends in a task of its own, which no caller can cancel. If `skepd` ends first, a file
//! lists the containers: its unit resumes them when it has stopped, and so does its next start.

mod freezer;
mod method;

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
use skep_docker_client::Engine;
use skep_work::Pace;
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
    time::{Instant, timeout_at},
};
use tonic::Status;
use tracing::warn;

use self::{freezer::Freezer, method::Paused};
use super::{Volumes, docker::generate_name, streams::blocking};

/// The folder with one file for each pause, which holds a lock on its file. A file has the engine's
/// socket, and then a line for each container: its ID, and the path of its freezer if it has one. A
/// reboot ends all pauses, and empties the folder.
const LISTS_FOLDER: &str = "/run/skep/paused";
const LIST_PREFIX: &str = "pause-";
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a task must be paused before that is reported. Backups with the default limit end their
/// pause long before.
const REPORT_DELAY: Duration = Duration::from_secs(30);

/// Dropping it ends the pause.
pub(super) struct Pause {
    containers: Vec<Paused>,
    /// Dropping it ends the task. The task drops the receiver when the limit has passed.
    end: watch::Sender<()>,
    task: JoinHandle<Option<Duration>>,
}

impl Pause {
    /// Pauses the containers until [`Pause::end`], or for `limit`.
    pub async fn begin(
        engine: &Engine,
        ids: Vec<String>,
        limit: Duration,
    ) -> Result<Pause, Status> {
        let containers = method::choose(engine, &ids, limit).await;
        let lines = Vec::from_iter(containers.iter().map(Paused::line));
        let text = format!("{}\n{}\n", engine.socket().display(), lines.join("\n"));
        let (path, lock) = blocking(move || write_list(&text)).await?;
        let (end, mut ended) = watch::channel(());
        let (result_sender, result) = oneshot::channel();
        let (engine, all) = (engine.clone(), containers.clone());

        let task = tokio::spawn(async move {
            let began = Instant::now();
            let calls = join_all(all.iter().map(|one| one.pause(&engine, began + limit))).await;
            let _ = result_sender.send(calls.into_iter().collect::<Result<(), _>>());
            let is_in_time = timeout_at(began + limit, ended.changed()).await.is_ok();
            drop(ended);
            resume(&engine, &all, &path).await;
            drop(lock);
            is_in_time.then(|| began.elapsed())
        });
        // A container may have ended since it was listed.
        let cannot = |why: &str| Status::unavailable(format!("cannot pause a task: {why}"));
        let paused = result.await.map_err(|_| cannot("skepd is stopping"))?;
        paused.map_err(|status| cannot(status.message()))?;
        Ok(Pause { containers, end, task })
    }

    /// Whether this container is frozen, although the engine lists it as running. Another pause of
    /// the same container may have thawed it.
    pub fn keeps_frozen(&self, id: &str) -> bool {
        let paused = self.containers.iter().find(|paused| paused.id == id);
        let freezer = paused.and_then(|paused| paused.freezer.as_ref());
        freezer.is_some_and(|freezer| freezer.is_frozen().unwrap_or(false))
    }

    /// Returns when the limit has ended the pause.
    pub async fn expired(&self) {
        self.end.closed().await;
    }

    /// Resumes the containers. Returns the length of the pause; `None` if the limit had ended it.
    pub async fn end(self) -> Option<Duration> {
        drop(self.end);
        self.task.await.ok()?
    }
}

impl Paused {
    /// Returns its line in the list of a pause.
    fn line(&self) -> String {
        match &self.freezer {
            Some(Freezer(path)) => format!("{} {}", self.id, path.display()),
            None => self.id.clone(),
        }
    }

    fn of_line(line: &str) -> Paused {
        match line.split_once(' ') {
            Some((id, path)) => Paused { id: id.into(), freezer: Some(Freezer(path.into())) },
            None => Paused { id: line.into(), freezer: None },
        }
    }

    async fn pause(&self, engine: &Engine, deadline: Instant) -> Result<(), Status> {
        let Some(freezer) = &self.freezer else { return call(engine, &self.id, "pause").await };
        match timeout_at(deadline, freezer.freeze()).await {
            Ok(frozen) => frozen.map_err(|error| Status::unavailable(error.to_string())),
            Err(_) => Err(Status::unavailable("one of its processes does not stop")),
        }
    }

    /// Succeeds also if the container is not paused, or is gone.
    async fn resume(&self, engine: &Engine) -> Result<(), Status> {
        if let Some(freezer) = &self.freezer {
            return freezer.thaw().map_err(|error| Status::unavailable(error.to_string()));
        }
        let Err(status) = call(engine, &self.id, "unpause").await else { return Ok(()) };
        let is_resumed = match engine.container(&self.id).await {
            Ok(container) => !container.state.paused,
            Err(error) => error.is_not_found(),
        };
        if is_resumed { Ok(()) } else { Err(status) }
    }
}

/// Writes a list file, and returns its path and the locked file. The file gets its final name only
/// once it is complete and locked.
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
    Ok(engine.within(CALL_TIMEOUT).act(id, verb).await?)
}

/// Removes the list when none of its containers is paused. Otherwise a later pass tries again.
async fn resume(engine: &Engine, containers: &[Paused], list: &Path) {
    let resume_one = async |paused: &Paused| {
        let Err(status) = paused.resume(engine).await else { return true };
        warn!(container = paused.id, %status, "cannot resume a container that a backup has paused");
        false
    };
    if !join_all(containers.iter().map(resume_one)).await.contains(&false) {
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
        resume(&engine, &Vec::from_iter(lines.map(Paused::of_line)), &entry.path()).await;
    }
}

impl Volumes {
    /// Reports the tasks that have been paused for long, which the engine reports as running.
    /// `since` has the time at which each task was first seen paused.
    pub(super) async fn report_paused(&self, since: &mut BTreeMap<String, Instant>, pace: &Pace) {
        let Ok(paused) = self.docker.containers(&json!({ "status": ["paused"] })).await else {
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
    use crate::testing::containers::{Containers, Program};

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
