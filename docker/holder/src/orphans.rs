//! Removes what killed holders have left. Each holder does that before it starts, and `skepd`
//! whenever a container has ended.

use std::{
    fs,
    io::{self, ErrorKind},
    path::Path,
    thread,
};

use serde_json::{Value, json};
use skep_docker_types::{TASK_LABEL, holder::HELD_BY_LABEL};

use crate::{engine::Engine, folder::TASKS};

/// Stops and removes the real containers whose holders do not run, and deletes their copies of
/// secrets below `run`. Returns their names when they are gone. Blocks.
pub fn remove_orphans(socket: &Path, run: &Path) -> io::Result<Vec<String>> {
    let engine = Engine(socket);
    // A holder runs before it creates anything, so what it has created is listed first.
    let folders = Vec::from_iter(fs::read_dir(run.join(TASKS)).into_iter().flatten().flatten());
    let held = engine.containers(&json!({ "label": [HELD_BY_LABEL, TASK_LABEL] }))?;
    if folders.is_empty() && held.is_empty() {
        return Ok(Vec::new());
    }
    let running = json!({ "label": [TASK_LABEL], "status": ["running", "paused"] });
    let running = engine.containers(&running)?;
    let has_holder =
        |task_id: &str| running.iter().any(|it| it.task_id() == Some(task_id) && !it.is_real());

    let orphans = Vec::from_iter(held.iter().filter(|it| !it.task_id().is_some_and(has_holder)));
    thread::scope(|scope| {
        let removals = orphans.iter().map(|it| scope.spawn(|| remove(engine, &it.id)));
        let mut results = Vec::from_iter(removals).into_iter().map(|removal| removal.join());
        results.try_for_each(|result| result.unwrap_or(Err(ErrorKind::Other.into())))
    })?;

    for folder in folders.iter().filter(|it| !has_holder(&it.file_name().to_string_lossy())) {
        unless_gone(fs::remove_dir_all(folder.path()))?;
    }
    let stopped = orphans.iter().filter(|container| container.state == "running");
    Ok(stopped.map(|it| it.name().to_owned()).collect())
}

/// Stops a container with its own signal and grace period, and waits until it is removed.
pub fn remove(engine: Engine, id: &str) -> io::Result<()> {
    let removal = || {
        let request = format!("POST /containers/{id}/wait?condition=removed");
        let mut removed = engine.open(&request, &Value::Null)?;
        engine.act(&format!("POST /containers/{id}/stop"))?;
        // The engine removes a container that has run by itself, and refuses this meanwhile. The
        // wait also ends if a removal fails.
        let _ = engine.act(&format!("DELETE /containers/{id}?force=1"));
        io::copy(&mut removed, &mut io::sink()).map(drop)
    };
    unless_gone(removal())
}

fn unless_gone(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
