//! Gives tasks on a paired manager the daemon's socket where they mount Docker's. The engine is a
//! worker, so its own socket refuses swarm calls. Only the assignment changes: the stored spec
//! stays as it was written.
//!
//! A task that is limited to discovery gets that socket on every node. Where there is none, its
//! engine rejects the task.

use skep_objects::service::api_role;
use skep_proto::{
    pairing::{
        SOCKET_LABEL, is_docker_socket_mount, is_managers_engine, label, mounts_docker_socket,
    },
    swarmkit::{Node, Task},
};
use skep_store::Tables;

/// The default path of the socket on which `skepd` serves the Docker API.
const DEFAULT_SOCKET: &str = "/run/skep/docker.sock";

/// Replaces the source of the task's mounts of Docker's socket.
pub fn redirect(tables: &Tables, task: &mut Task) {
    if task.spec.as_deref().is_some_and(mounts_docker_socket)
        && let Some(socket) = socket_for(tables, task)
        && let Some(container) = task.spec.as_mut().and_then(|spec| spec.container_mut())
    {
        for mount in container.mounts.iter_mut().filter(|mount| is_docker_socket_mount(mount)) {
            mount.source.clone_from(&socket);
        }
    }
}

fn socket_for(tables: &Tables, task: &Task) -> Option<String> {
    let node = tables.get_text::<Node>(&task.node_id);
    let socket = node.and_then(|node| label(node, SOCKET_LABEL));
    if api_role::is_limited(task.service_annotations.as_ref()) {
        return Some(
            api_role::discovery_socket(socket.unwrap_or(DEFAULT_SOCKET).as_ref())
                .display()
                .to_string(),
        );
    }
    socket.filter(|_| node.is_some_and(|node| is_managers_engine(node))).map(str::to_owned)
}
