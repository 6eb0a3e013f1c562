//! Opens sockets within the network namespace of a container or a load balancer.

use std::{fs::File, io, os::fd::AsFd as _};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use skep_docker_client::Container;
use tokio::sync::oneshot;
use tonic::Status;

use crate::socket_mounts::{Obstacle, Process, cannot};

/// Runs `work` on a thread in the container's namespace.
pub async fn run<T: Send + 'static>(
    container: &Container,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let pid =
        container.pid().ok_or_else(|| Status::not_found("the task's container has stopped"))?;
    let id = container.id.clone();
    let result = on_new_thread(move || enter(&id, pid).map(|()| work())).await?;
    result.map_err(|obstacle| {
        Status::failed_precondition(format!("cannot connect within the container: {obstacle}"))
    })
}

/// Runs `work` on a thread in a namespace that is open already.
pub async fn run_in<T: Send + 'static>(
    namespace: File,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    on_new_thread(move || -> io::Result<T> {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        Ok(work())
    })
    .await?
}

/// Runs `work` on a new thread. Unlike one of the pool, it may stay in another network namespace,
/// and the daemon does not wait for it when it stops.
pub async fn on_new_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = oneshot::channel();
    std::thread::Builder::new().name("net-namespace".into()).spawn(move || {
        let _ = sender.send(work());
    })?;
    result.await.map_err(|_| io::Error::other("the thread in the network namespace has ended"))
}

fn enter(container_id: &str, pid: u32) -> Result<(), Obstacle> {
    let failed = cannot("enter its network namespace");
    let namespace: File = Process::of(container_id, pid)?.open("ns/net").map_err(&failed)?;
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
        .map_err(|error| failed(error.into()))
}
