//! Chooses a random loopback address and a free port for each daemon.
//!
//! On Linux, all of 127.0.0.0/8 is loopback. A free port of 127.0.0.1 may be taken by an outgoing
//! connection before the daemon uses it; on an address of its own it stays free.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener},
};

use rand::RngExt as _;

/// An unused address and port.
pub fn free_loopback() -> io::Result<SocketAddr> {
    let mut rng = rand::rng();
    // Avoid 127.0.x.x, which others use.
    let addr =
        Ipv4Addr::new(127, rng.random_range(1..=254), rng.random(), rng.random_range(1..=254));
    TcpListener::bind((addr, 0))?.local_addr()
}
