//! Gives tasks on a paired manager the daemon's socket where they mount Docker's. The engine is a worker, so its own socket
//! refuses swarm calls. Only the assignment changes: the stored spec stays as it was written.

use skep_proto::{
    pairing::{
        SOCKET_LABEL, is_docker_socket_mount, is_managers_engine, label, mounts_docker_socket,
    },
    swarmkit::{Node, Task, task_spec::Runtime},
};
use skep_store::Tables;

/// Replaces the source of the task's mounts of Docker's socket.
pub fn redirect(tables: &Tables, task: &mut Task) {
    if task.spec.as_deref().is_some_and(mounts_docker_socket)
        && let Some(socket) = tables.get_text::<Node>(&task.node_id).and_then(|n| daemon_socket(n))
        && let Some(Runtime::Container(container)) =
            task.spec.as_mut().and_then(|spec| spec.runtime.as_mut())
    {
        for mount in container.mounts.iter_mut().filter(|mount| is_docker_socket_mount(mount)) {
            mount.source = socket.to_owned();
        }
    }
}

fn daemon_socket(node: &Node) -> Option<&str> {
    label(node, SOCKET_LABEL).filter(|_| is_managers_engine(node))
}
