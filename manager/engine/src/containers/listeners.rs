//! The addresses on which a container accepts TCP connections, from the kernel's tables.

use std::{
    fs::File,
    io::{BufRead as _, BufReader},
    net::{IpAddr, SocketAddr},
};

use skep_docker_client::Container;

use crate::net_namespace;

/// The state of a listening socket. The kernel lists these sockets first.
const LISTEN: &str = "0A";
const LISTENERS_MAX: usize = 1_000;

/// Returns the TCP addresses on which a container listens. Returns `None` if it is not running, or
/// this process cannot enter its namespace.
pub async fn of(container: &Container) -> Option<Vec<SocketAddr>> {
    net_namespace::run(container, of_this_thread).await.ok()?
}

fn of_this_thread() -> Option<Vec<SocketAddr>> {
    let mut listeners = read("/proc/thread-self/net/tcp")?;
    // A kernel without IPv6 lacks this table.
    listeners.extend(read("/proc/thread-self/net/tcp6").unwrap_or_default());
    Some(listeners)
}

fn read(path: &str) -> Option<Vec<SocketAddr>> {
    let rows = BufReader::new(File::open(path).ok()?).lines().skip(1);
    Some(rows.map_while(|row| listener(&row.ok()?)).take(LISTENERS_MAX).collect())
}

/// Parses a line of the kernel's TCP table, if it is a listening socket. An address is written as
/// 32-bit words, each in native byte order.
fn listener(line: &str) -> Option<SocketAddr> {
    let [_, local, _, LISTEN, ..] = Vec::from_iter(line.split_whitespace())[..] else {
        return None;
    };
    let (address, port) = local.split_once(':')?;
    let mut bytes = Vec::new();
    for word in address.as_bytes().chunks(8) {
        bytes.extend(u32::from_str_radix(str::from_utf8(word).ok()?, 16).ok()?.to_ne_bytes());
    }
    let address = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(short) => IpAddr::from(short),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_listening_socket_is_found_and_a_connected_one_is_not() {
        let server = TcpListener::bind("127.0.0.2:0").unwrap();
        let client = TcpStream::connect(server.local_addr().unwrap()).unwrap();
        let found = of_this_thread().unwrap();
        assert!(found.contains(&server.local_addr().unwrap()), "{found:?}");
        assert!(!found.contains(&client.local_addr().unwrap()), "{found:?}");
        let any = format!("0: {0}:0BB8 {0}:0000 0A 0", "0".repeat(32));
        assert_eq!(listener(&any), Some("[::]:3000".parse().unwrap()));
    }
}
