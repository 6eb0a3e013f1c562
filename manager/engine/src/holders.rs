//! Gives the engine the holder's program, and removes the containers of holders that were killed.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    pin::pin,
    time::Duration,
};

use futures::StreamExt as _;
use skep_engine_api::server::engine::Engine;
use skep_host::replace_file;
use skep_objects::holder::FILES;
use tokio::time::sleep;
use tracing::warn;

use crate::{local_engine::unit, net_namespace::on_new_thread, pace::events};

const PROGRAM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/skep-holder"));
/// The delay before the engine is asked again after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The pause after each search, so that a burst of events causes few of them.
const PASS_DELAY: Duration = Duration::from_millis(250);
/// The most events that one search covers.
const EVENTS_MAX: usize = 1_000;

/// Writes the program and a link to the engine's socket into the state folder, unless they are
/// current, and returns their folder. They stay, so tasks also start while the daemon is down. A
/// holder that runs keeps its old program. Blocks.
pub fn install(state_dir: &Path, socket: &Path) -> io::Result<PathBuf> {
    let folder = state_dir.canonicalize()?.join("holder");
    let [program, link] = FILES.map(|name| folder.join(name));
    fs::create_dir_all(&folder)?;
    if !fs::read(&program).is_ok_and(|old| old == PROGRAM) {
        replace_file(&program, PROGRAM, 0o700)?;
    }

    let socket = std::path::absolute(socket)?;
    match fs::read_link(&link) {
        Ok(old) if old == socket => return Ok(folder),
        Ok(_) => fs::remove_file(&link)?,
        Err(_) => {}
    }
    symlink(socket, link).map(|()| folder)
}

/// Looks for orphans at the start, and whenever a container has ended. A container that was created
/// late counts too, because its holder may have been killed meanwhile. Never returns; safe to drop.
/// `run` is the machine's `/run`.
pub async fn remove_orphans(engine: &Engine, run: &Path) {
    loop {
        if !unit::is_stopped(engine.socket()).await
            && let Ok(changes) = events(engine, &["die", "create"]).await
        {
            // One search covers all events that have arrived.
            let mut changes = pin!(changes.ready_chunks(EVENTS_MAX));
            while pass(engine, run).await {
                sleep(PASS_DELAY).await;
                if changes.next().await.is_none() {
                    break;
                }
            }
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Returns false if the search must be repeated.
async fn pass(engine: &Engine, run: &Path) -> bool {
    // Most machines never run a holder. A request would start an engine that is being stopped.
    if !run.join(skep_holder::TASKS).exists() || unit::is_stopped(engine.socket()).await {
        return true;
    }
    let (socket, run) = (engine.socket().to_owned(), run.to_owned());
    let removed = on_new_thread(move || skep_holder::remove_orphans(&socket, &run));
    match removed.await.flatten() {
        Ok(names) => {
            for container in names {
                warn!(container, "removed a container whose holder had ended");
            }
            true
        }
        Err(error) => {
            tracing::debug!(%error, "cannot look for the containers of killed holders");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_objects::holder;

    use super::*;
    use crate::{
        local_engine::{systemd::Systemd, tests::FakeEngine},
        socket_mounts::TASK_LABEL,
    };

    /// The holder depends on no other crate, so it has its own copy of these names.
    #[test]
    fn the_holder_and_the_managers_use_the_same_names() {
        assert_eq!(holder::EXIT_NOT_STARTED, skep_holder::EXIT_NOT_STARTED);
        let socket = format!("{}/{}", holder::MOUNT_FOLDER, FILES[1]);
        assert_eq!(
            [holder::LABEL, holder::HELD_BY_LABEL, holder::RUN_MOUNT, &socket],
            [
                skep_holder::PLAN_LABEL,
                skep_holder::HELD_BY_LABEL,
                skep_holder::RUN_MOUNT,
                skep_holder::SOCKET_MOUNT
            ]
        );
    }

    #[test]
    fn an_installation_replaces_an_older_program_and_the_link_to_another_socket() {
        let state = tempfile::tempdir().unwrap();
        let folder = install(state.path(), Path::new("/run/docker.sock")).unwrap();
        fs::write(folder.join(FILES[0]), "older").unwrap();

        install(state.path(), Path::new("/run/docker-engine.sock")).unwrap();

        assert!(fs::read(folder.join(FILES[0])).unwrap() == PROGRAM);
        let link = fs::read_link(folder.join(FILES[1])).unwrap();
        assert_eq!(link, Path::new("/run/docker-engine.sock"));
    }

    #[tokio::test]
    async fn only_the_container_and_the_secrets_of_a_killed_holder_are_removed() {
        let fake = FakeEngine::by_uri(|_, uri| {
            let real = |task: &str| {
                let labels = json!({ TASK_LABEL: task, holder::HELD_BY_LABEL: "holder" });
                json!({ "Id": task, "Labels": labels })
            };
            let mut containers = vec![real("killed"), real("alive")];
            if uri.query().is_some_and(|query| query.contains("running")) {
                containers.push(json!({ "Id": "holder", "Labels": { TASK_LABEL: "alive" } }));
            }
            containers.into()
        });
        let folder = |task: &str| fake.folder.path().join(skep_holder::TASKS).join(task);
        fs::create_dir_all(folder("killed")).unwrap();
        fs::create_dir_all(folder("alive")).unwrap();

        assert!(pass(&fake.engine, fake.folder.path()).await, "the search has failed");

        let mut changes = fake.requests.lock().clone();
        changes.retain(|path| path != "/containers/json");
        assert_eq!(
            changes,
            ["/containers/killed/wait", "/containers/killed/stop", "/containers/killed"]
        );
        assert!(!folder("killed").exists() && folder("alive").exists());
    }

    #[tokio::test(start_paused = true)]
    async fn the_events_are_followed_again_after_a_restart_of_the_engine_but_not_after_a_stop() {
        for is_engine_stopped in [false, true] {
            // Each stream of events ends at once.
            let fake = FakeEngine::start(|_| json!({}));
            Systemd { is_engine_stopped, ..fake.systemd() }.install();

            // In one long sleep, virtual time would jump to its end while a socket is waited for.
            let half_a_minute = async {
                for _ in 0..300 {
                    sleep(Duration::from_millis(100)).await;
                }
            };
            tokio::select! {
                () = remove_orphans(&fake.engine, fake.folder.path()) => {}
                () = half_a_minute => {}
            }

            let subscriptions = fake.requests.lock().len();
            let expected = if is_engine_stopped { 0..=0 } else { 2..=7 };
            assert!(expected.contains(&subscriptions), "{is_engine_stopped}: {subscriptions}");
        }
    }
}
