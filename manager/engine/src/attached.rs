//! Starts the plain containers that the engine could not start for lack of a manager.
//!
//! A container on a network of the swarm gets its address from the leader at each start. The engine
//! waits 20 s for it, and then leaves the container stopped, whatever its restart policy. That
//! happens whenever a machine boots before its managers. So the daemon repeats such a start when
//! the swarm answers again.

use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use skep_docker_client::{Container, Engine, EngineError, NetworkSettings};
use skep_node::daemon::{Daemon, State};
use skep_work::Pace;
use tokio::time::sleep;
use tracing::{debug, info, warn};

use crate::local_engine::unit;

/// The interval between searches while containers change, or while one waits for the swarm.
const ACTIVE_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between searches on an idle node, and the longest delay after failed starts.
const IDLE_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// The engine waits 20 s for each network of a container.
const START_TIMEOUT: Duration = Duration::from_secs(2 * 60);
/// The length of the ID of a network of one engine. The swarm's IDs are shorter.
const LOCAL_ID_CHARS: usize = 64;
/// Parts of the engine's errors for a start without a network of the swarm, in lower case. The
/// engine records no error code. A start that has failed for another reason is not repeated: a port
/// that is taken, for example, may be free for a moment while its task is replaced.
const NETWORK_ERRORS: [&str; 4] = [
    "attaching to network",
    "could not attach to network",
    "could not find network",
    "could not find a network",
];
/// Part of the engine's error for a container that joins the network of a stopped one.
const OWNER_ERROR: &str = "non running container";

/// Repeats failed starts while the daemon has a session. Never returns; safe to drop.
pub async fn run(daemon: &Daemon, engine: &Engine, pace: &Pace) {
    let mut retry_delay = ACTIVE_INTERVAL;
    loop {
        let State::Active(node) = daemon.state() else {
            sleep(ACTIVE_INTERVAL).await;
            continue;
        };
        let has_session = node.has_session();
        drop(node);

        // Without a session each start would fail, so nothing is searched either.
        if !has_session {
            retry_delay = ACTIVE_INTERVAL;
            sleep(ACTIVE_INTERVAL).await;
        } else if start_failed(engine).await {
            retry_delay = ACTIVE_INTERVAL;
            pace.wait(ACTIVE_INTERVAL, IDLE_INTERVAL).await;
        } else {
            sleep(retry_delay).await;
            retry_delay = IDLE_INTERVAL.min(retry_delay * 2);
        }
    }
}

/// Starts the containers whose last start lacked the swarm. Returns false if one fails again.
async fn start_failed(engine: &Engine) -> bool {
    // A request would start an engine that is being stopped.
    if unit::is_stopped(engine.socket()).await {
        return true;
    }
    // An engine that does not answer keeps the node active, so the search is repeated soon.
    let failed = find_failed(engine).await.unwrap_or_else(|error| {
        debug!(%error, "cannot look for containers that wait for a network of the swarm");
        Vec::new()
    });
    join_all(failed.iter().map(|container| start(engine, container))).await.iter().all(|&ok| ok)
}

async fn find_failed(engine: &Engine) -> Result<Vec<Container>, EngineError> {
    let mut failed = Vec::new();
    for listed in engine.containers(&json!({ "status": ["exited"] })).await? {
        let may_need_swarm =
            has_swarm_network(&listed.network_settings) || listed.network_owner().is_some();
        if !may_need_swarm || listed.is_task() {
            continue;
        }
        // It may have been removed meanwhile.
        let Ok(container) = engine.container(&listed.id).await else { continue };
        let owner = match container.network_owner() {
            Some(id) => engine.container(id).await.ok(),
            None => None,
        };
        if needs_start(&container, owner.as_ref()) {
            failed.push(container);
        }
    }
    Ok(failed)
}

/// Returns whether the container's restart policy asks for a start, and the last one has failed for
/// lack of a network of the swarm. `owner` is the container whose network it joins.
fn needs_start(container: &Container, owner: Option<&Container>) -> bool {
    let policy = container.host_config.restart_policy.name.as_str();
    if matches!(policy, "" | "no") || container.state.status != "exited" {
        return false;
    }

    // The engine clears the error when a container starts, so one that was stopped has none.
    let error = container.state.error.to_lowercase();
    match owner {
        // At a boot, the engine starts the containers on networks of the swarm after all others.
        Some(owner) => {
            error.contains(OWNER_ERROR)
                && owner.state.status == "running"
                && has_swarm_network(&owner.network_settings)
        }
        None => {
            has_swarm_network(&container.network_settings)
                && NETWORK_ERRORS.iter().any(|it| error.contains(it))
        }
    }
}

/// Returns whether the container has started.
async fn start(engine: &Engine, container: &Container) -> bool {
    let (name, started) =
        (container.name(), engine.within(START_TIMEOUT).act(&container.id, "start").await);
    match &started {
        Ok(()) => info!(container = name, "started a container that had waited for the swarm"),
        Err(error) => {
            warn!(container = name, %error, "cannot start a container on a network of the swarm")
        }
    }
    started.is_ok()
}

fn has_swarm_network(settings: &NetworkSettings) -> bool {
    settings.networks.values().any(|it| (1..LOCAL_ID_CHARS).contains(&it.network_id.len()))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;
    use skep_docker_client::TASK_LABEL;
    use skep_docker_client::typed;

    use serde_json::json;

    use super::*;
    use crate::local_engine::{systemd::Systemd, tests::FakeEngine};

    const TIMED_OUT: &str = "failed to set up container networking: attaching to network failed, \
        make sure your network options are correct and check manager logs: context deadline exceeded";
    const SWARM_ID: &str = "k3v9x0q7m2c5h8w1r4t6y0b3n";

    fn container(status: &str, policy: &str, network_id: &str, error: &str) -> Value {
        json!({
            "Id": "a".repeat(64),
            "State": { "Status": status, "Error": error },
            "HostConfig": { "RestartPolicy": { "Name": policy } },
            "NetworkSettings": { "Networks": { "proxy": { "NetworkID": network_id } } },
        })
    }

    #[test]
    fn only_a_start_that_lacked_the_swarm_is_repeated_and_only_with_a_restart_policy() {
        let local_id = &"b".repeat(LOCAL_ID_CHARS)[..];
        let no_port = "failed to set up container networking: port is already allocated";
        let no_program = "exec: \"serve\": executable file not found in $PATH";
        let no_manager = "Could not attach to network k3v9: context deadline exceeded";
        for (status, policy, network_id, error, expected) in [
            ("exited", "always", SWARM_ID, TIMED_OUT, true),
            ("exited", "unless-stopped", SWARM_ID, no_manager, true),
            ("exited", "on-failure", SWARM_ID, TIMED_OUT, true),
            ("exited", "no", SWARM_ID, TIMED_OUT, false),
            ("created", "always", SWARM_ID, TIMED_OUT, false),
            ("exited", "always", SWARM_ID, "", false),
            ("exited", "always", SWARM_ID, no_port, false),
            ("exited", "always", SWARM_ID, no_program, false),
            ("exited", "always", local_id, TIMED_OUT, false),
        ] {
            let container = container(status, policy, network_id, error);
            assert_eq!(needs_start(&typed(&container), None), expected, "{container}");
        }
    }

    #[test]
    fn a_guest_is_started_once_its_owner_runs_on_a_network_of_the_swarm() {
        let error = "cannot join network namespace of a non running container: vpn is exited";
        let guest = |error| container("exited", "always", "", error);
        let owner = |status, network_id| container(status, "always", network_id, "");

        assert!(needs_start(&typed(&guest(error)), Some(&typed(&owner("running", SWARM_ID)))));
        assert!(!needs_start(&typed(&guest("")), Some(&typed(&owner("running", SWARM_ID)))));
        assert!(!needs_start(&typed(&guest(error)), Some(&typed(&owner("exited", SWARM_ID)))));
        assert!(!needs_start(&typed(&guest(error)), Some(&typed(&owner("running", "")))));
    }

    #[tokio::test]
    async fn neither_a_task_nor_a_stopped_engine_is_started() {
        for (is_task, is_engine_stopped, starts) in
            [(false, false, 1), (true, false, 0), (false, true, 0)]
        {
            let fake = FakeEngine::by_uri(move |_, uri| {
                let mut container = container("exited", "always", SWARM_ID, TIMED_OUT);
                if uri.path() != "/containers/json" {
                    return container;
                }
                container["State"] = "exited".into();
                container["Labels"] = json!(is_task.then(|| json!({ TASK_LABEL: "task" })));
                json!([container])
            });
            Systemd { is_engine_stopped, ..fake.systemd() }.install();

            assert!(start_failed(&fake.engine).await);

            let requests = fake.requests.lock();
            assert_eq!(requests.iter().filter(|path| path.ends_with("/start")).count(), starts);
            assert_eq!(requests.is_empty(), is_engine_stopped);
        }
    }
}
