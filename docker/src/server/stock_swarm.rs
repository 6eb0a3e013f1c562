//! Lets the engine answer for its own swarm when the daemon cannot: before a takeover, and during and after an undo. Clients
//! of this socket then work as they do with the engine's.

use skep_proto::skep::DaemonState;

use super::{Context, engine::Engine, state};

/// The first segments of the paths whose answers depend on the swarm.
const SWARM_PATHS: [&str; 9] =
    ["swarm", "nodes", "services", "tasks", "secrets", "configs", "networks", "events", "info"];

/// The engine, if it is to answer a request for this path.
pub(super) async fn engine_for<'c>(context: &'c Context, path: &str) -> Option<&'c Engine> {
    let engine = context.engine.as_ref()?;
    let enters_swarm = matches!(path, "/swarm/init" | "/swarm/join");
    let is_about_swarm = SWARM_PATHS.contains(&path.split('/').nth(1)?);
    if enters_swarm || !is_about_swarm || context.backend.replica().is_some() {
        return None;
    }
    let daemon = state::status(&context.backend).await.ok()?;
    let is_outside = daemon.state() == DaemonState::Inactive;
    if !is_outside && matches!(path, "/swarm/leave" | "/swarm/unlock") {
        return None;
    }
    let info = engine.get_json("/info").await.ok()?;
    let swarm = info.get("Swarm")?;
    let is_member = swarm["LocalNodeState"].as_str().is_some_and(|state| state != "inactive");
    (swarm["ControlAvailable"] == true || (is_outside && is_member)).then_some(engine)
}
