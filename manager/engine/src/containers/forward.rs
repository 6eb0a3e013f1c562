//! Connects to a port from within a container's network namespace. That also reaches a program that
//! listens only on loopback, and needs nothing in the image.

use std::{
    fs::File,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpStream},
    os::fd::AsFd as _,
    time::Duration,
};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::Value;
use tokio::sync::oneshot;
use tonic::Status;

use crate::socket_mounts::{Obstacle, Process, cannot};

/// The connection does not leave the machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// `container` is the engine's description.
pub async fn connect(container: &Value, port: u32) -> Result<tokio::net::TcpStream, Status> {
    let port = u16::try_from(port).map_err(|_| Status::invalid_argument("invalid port"))?;
    let pid = container["State"]["Pid"]
        .as_u64()
        .and_then(|pid| u32::try_from(pid).ok())
        .filter(|pid| *pid != 0);
    let pid = pid.ok_or_else(|| Status::not_found("the task's container has stopped"))?;
    let id = container["Id"].as_str().unwrap_or_default().to_owned();
    let networks = container["NetworkSettings"]["Networks"]
        .as_object()
        .into_iter()
        .flat_map(|networks| networks.values());
    let own = networks.filter_map(|network| network["IPAddress"].as_str()?.parse().ok());
    let addrs: Vec<IpAddr> =
        [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()].into_iter().chain(own).collect();
    let (result, connected) = oneshot::channel();
    // The thread stays in the namespace, so it must not be one of a pool.
    std::thread::Builder::new().name("port-forward".into()).spawn(move || {
        let entered = enter(&id, pid).map_err(|obstacle| {
            Status::failed_precondition(format!("cannot connect within the container: {obstacle}"))
        });
        let _ = result.send(entered.and_then(|()| {
            connect_to_any(&addrs, port).map_err(|error| {
                Status::failed_precondition(format!(
                    "nothing in the container accepts connections on port {port}: {error}"
                ))
            })
        }));
    })?;
    let stream =
        connected.await.map_err(|_| Status::internal("the thread that connects has ended"))??;
    stream.set_nonblocking(true)?;
    stream.set_nodelay(true)?;
    Ok(tokio::net::TcpStream::from_std(stream)?)
}

fn enter(container_id: &str, pid: u32) -> Result<(), Obstacle> {
    let failed = cannot("enter its network namespace");
    let namespace: File = Process::of(container_id, pid)?.open("ns/net").map_err(&failed)?;
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
        .map_err(|error| failed(error.into()))
}

/// The error is that of the first address.
fn connect_to_any(addrs: &[IpAddr], port: u16) -> io::Result<TcpStream> {
    let mut attempts =
        addrs.iter().map(|addr| TcpStream::connect_timeout(&(*addr, port).into(), CONNECT_TIMEOUT));
    let first = attempts.next().unwrap_or_else(|| Err(io::ErrorKind::AddrNotAvailable.into()));
    first.or_else(|error| attempts.find_map(Result::ok).ok_or(error))
}
