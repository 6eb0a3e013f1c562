//! Decides the next step that the engine must take to follow the daemon.

use skep_docker_client::{RemoteManager, SwarmInfo};
use skep_proto::skep::{DaemonState, GetStatusResponse};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The daemon is in no swarm, and the engine has nothing to leave.
    None,
    /// The engine is in the daemon's swarm.
    Pair,
    /// The daemon is starting, locked or failed, so nothing changes.
    Keep,
    /// The machine is a clone. Its engine is not paired, but has to leave when the daemon does.
    Remember,
    Join,
    Leave,
    /// The engine is about to join some swarm.
    Wait,
    /// The engine is in another swarm.
    Refuse,
}

/// Decides the next step for the engine. `member` is the node ID that the engine had in the
/// daemon's swarm.
pub fn next(daemon: &GetStatusResponse, engine: &SwarmInfo, member: Option<&str>) -> Step {
    let is_out = engine.is_inactive();
    match daemon.state() {
        DaemonState::Active if is_out => Step::Join,
        DaemonState::Active if !engine.node_id.is_empty() && has_same_managers(daemon, engine) => {
            Step::Pair
        }
        DaemonState::Active if engine.local_node_state == "pending" => Step::Wait,
        DaemonState::Active => Step::Refuse,
        // An undo has made it a manager again.
        DaemonState::Inactive if engine.control_available => Step::None,
        // The error says that others removed the daemon's node; then the engine's is still wanted.
        DaemonState::Inactive if !is_out && daemon.error.is_empty() => {
            if member == Some(&engine.node_id) { Step::Leave } else { Step::None }
        }
        DaemonState::Inactive => Step::None,
        _ if !daemon.original.is_empty() && has_same_managers(daemon, engine) => Step::Remember,
        _ => Step::Keep,
    }
}

/// Returns whether the engine and the daemon know a common manager. Node IDs are random, so that
/// shows that they are in the same swarm.
fn has_same_managers(daemon: &GetStatusResponse, engine: &SwarmInfo) -> bool {
    let is_known_to_daemon = |manager: &RemoteManager| {
        let id = &manager.node_id;
        !id.is_empty()
            && (*id == daemon.node_id
                || daemon.managers.iter().any(|manager| manager.node_id == *id))
    };
    engine.remote_managers.iter().any(is_known_to_daemon)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_proto::skep::ManagerPeer;

    use super::*;

    fn daemon(state: DaemonState, error: &str) -> GetStatusResponse {
        let peer = |id: &str| ManagerPeer { node_id: id.into(), addr: "192.0.2.1:2377".into() };
        let mut status = GetStatusResponse {
            error: error.into(),
            node_id: "m1".into(),
            managers: vec![peer("m1"), peer("m2")],
            ..Default::default()
        };
        status.set_state(state);
        status
    }

    fn engine(state: &str, manager: &str) -> SwarmInfo {
        let managers = match manager {
            "" => json!(null),
            id => json!([{ "NodeID": id, "Addr": "192.0.2.9:2377" }]),
        };
        let info = json!({
            "NodeID": "e1", "LocalNodeState": state, "ControlAvailable": false, "Error": "",
            "RemoteManagers": managers,
        });
        serde_json::from_value(info).unwrap()
    }

    #[test]
    fn the_engine_follows_the_daemon() {
        let (active, inactive) = (DaemonState::Active, DaemonState::Inactive);
        let manager = SwarmInfo { control_available: true, ..engine("active", "m1") };
        for (state, error, engine, member, expected) in [
            (active, "", engine("inactive", ""), None, Step::Join),
            (active, "", engine("inactive", ""), Some("e1"), Step::Join),
            (active, "", engine("active", "m2"), None, Step::Pair),
            (active, "", engine("active", "other"), None, Step::Refuse),
            (active, "", engine("active", "other"), Some("e1"), Step::Refuse),
            (active, "", engine("error", ""), None, Step::Refuse),
            (active, "", engine("locked", ""), None, Step::Refuse),
            (active, "", engine("pending", ""), None, Step::Wait),
            (inactive, "", engine("inactive", ""), Some("e1"), Step::None),
            (inactive, "", engine("active", "m1"), Some("e1"), Step::Leave),
            (inactive, "", engine("active", "m1"), Some("e0"), Step::None),
            (inactive, "", engine("active", "m1"), None, Step::None),
            (inactive, "", manager, Some("e1"), Step::None),
            (inactive, "removed", engine("active", "m1"), Some("e1"), Step::None),
            (DaemonState::Pending, "", engine("inactive", ""), None, Step::Keep),
            (DaemonState::Locked, "", engine("active", "m1"), None, Step::Keep),
            (DaemonState::Error, "", engine("active", "m1"), Some("e1"), Step::Keep),
        ] {
            let next = next(&daemon(state, error), &engine, member);
            assert_eq!(next, expected, "{state:?} {error:?} {engine:?} {member:?}");
        }
    }
}
