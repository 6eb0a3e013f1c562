//! Connects to a port from within a container's network namespace. That also reaches a program that
//! listens only on loopback, and needs nothing in the image.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpStream},
    time::Duration,
};

use skep_docker_client::Container;
use tonic::Status;

use crate::net_namespace;

/// The connection does not leave the machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to a TCP port of a container.
pub async fn connect(container: &Container, port: u32) -> Result<tokio::net::TcpStream, Status> {
    let port = u16::try_from(port).map_err(|_| Status::invalid_argument("invalid port"))?;

    let endpoints = container.network_settings.networks.values();
    let of_container = endpoints.filter_map(|endpoint| endpoint.ip_address.parse().ok());
    let addrs: Vec<IpAddr> = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
        .into_iter()
        .chain(of_container)
        .collect();
    let stream = net_namespace::run(container, move || connect_to_any(&addrs, port)).await?;
    let stream = stream.map_err(|error| {
        Status::failed_precondition(format!(
            "nothing in the container accepts connections on port {port}: {error}"
        ))
    })?;
    stream.set_nonblocking(true)?;
    stream.set_nodelay(true)?;
    Ok(tokio::net::TcpStream::from_std(stream)?)
}

/// Connects to the first address that accepts. If none does, returns the error of the first
/// address.
fn connect_to_any(addrs: &[IpAddr], port: u16) -> io::Result<TcpStream> {
    let mut attempts =
        addrs.iter().map(|addr| TcpStream::connect_timeout(&(*addr, port).into(), CONNECT_TIMEOUT));
    let first = attempts.next().unwrap_or_else(|| Err(io::ErrorKind::AddrNotAvailable.into()));
    first.or_else(|error| attempts.find_map(Result::ok).ok_or(error))
}
