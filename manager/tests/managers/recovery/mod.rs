//! Failures of managers and their recovery: each test follows the instructions in
//! `docs/operations/recovery.md` or `docs/guides/restores.md`.

mod backup;
mod certificates;
mod disk_space;
mod doctor;
mod large_state;
mod mounts;
mod quorum_loss;
mod removed_while_down;
mod roles;
mod root_rotation;
mod stalled_log;
mod state_folder;
mod storms;
mod unlock_key;

use std::os::unix::fs::MetadataExt as _;

use skep_proto::{
    skep::{DaemonState, GetRaftStatusRequest, GetRaftStatusResponse, UnlockRequest},
    swarmkit::RemoveNodeRequest,
};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd, SkepdOptions};

use crate::managers::support::skepd;

fn is_root() -> bool {
    std::fs::metadata("/proc/self").unwrap().uid() == 0
}

/// From now on, starts the daemon through another program, such as `setpriv --clear-groups`.
fn start_through(options: &mut SkepdOptions, command: &str) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/managers/recovery/through.sh");
    options.program = script.into();
    options.environment.push(("THROUGH".to_owned(), command.into()));
    options.environment.push(("PROGRAM".to_owned(), skepd().into()));
}

/// Waits until the daemon is in this state. Returns the error in `skep status`.
async fn wait_for_state(manager: &Skepd, wanted: DaemonState) -> String {
    manager
        .wait_for("its state to change", SETTLE_LIMIT, async |manager| {
            let status = manager.status().await.map_err(|s| s.to_string())?;
            if status.state() == wanted { Ok(status.error) } else { Err(format!("{status:?}")) }
        })
        .await
        .unwrap()
}

/// Waits until the raft status of a manager meets a condition.
async fn wait_for_group(
    manager: &Skepd,
    what: &str,
    wanted: impl Fn(&GetRaftStatusResponse) -> bool,
) -> GetRaftStatusResponse {
    manager
        .wait_for(what, SETTLE_LIMIT, async |manager| {
            let status = manager.raft_client().get_raft_status(GetRaftStatusRequest {}).await;
            let status = status.map_err(|s| s.to_string())?.into_inner();
            if wanted(&status) { Ok(status) } else { Err(format!("{status:?}")) }
        })
        .await
        .unwrap()
}

async fn unlock(manager: &Skepd, key: &str) -> Result<(), tonic::Status> {
    let request = UnlockRequest { unlock_key: key.to_owned() };
    manager.daemon_client().unlock(request).await.map(drop)
}

/// `skep node rm`, with or without `--force`.
async fn remove_node(manager: &Skepd, node_id: &str, force: bool) {
    let request = RemoveNodeRequest { node_id: node_id.to_owned(), force };
    manager.control_client().remove_node(request).await.unwrap();
}
