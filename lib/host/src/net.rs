//! TCP and unix sockets.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream},
};

use crate::simulated::{SimulatedListener, SimulatedStream, current};

/// A connection.
pub enum Stream {
    /// A TCP socket of the system.
    Tcp(TcpStream),
    /// A unix socket of the system.
    Unix(UnixStream),
    /// A connection of a simulated machine.
    Simulated(Box<dyn SimulatedStream>),
}

impl Stream {
    /// Connects to `HOST:PORT`.
    pub async fn connect(addr: &str) -> io::Result<Stream> {
        match current() {
            Some(host) => host.connect(addr).await.map(Stream::Simulated),
            None => TcpStream::connect(addr).await.map(Stream::Tcp),
        }
    }

    /// Connects to a unix socket.
    pub async fn connect_unix(path: &Path) -> io::Result<Stream> {
        match current() {
            Some(host) => host.connect(&path.to_string_lossy()).await.map(Stream::Simulated),
            None => UnixStream::connect(path).await.map(Stream::Unix),
        }
    }
}

/// A socket that accepts connections.
pub enum Listener {
    /// A TCP socket of the system.
    Tcp(TcpListener),
    /// A unix socket of the system.
    Unix(UnixListener),
    /// A socket of a simulated machine.
    Simulated(Box<dyn SimulatedListener>),
}

/// The address of both ends of a unix socket.
const NO_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);
/// The length of the queue of connections, as in [`TcpListener::bind`].
const BACKLOG: u32 = 128;

impl Listener {
    /// Listens on a TCP port. As in Docker, `0.0.0.0` and `[::]` both mean all addresses of both
    /// families.
    pub async fn bind(addr: SocketAddr) -> io::Result<Listener> {
        if let Some(host) = current() {
            return host.listen(&addr.to_string()).map(Listener::Simulated);
        }
        // This fails on a machine without IPv6. Any other error occurs again below.
        if addr.ip().is_unspecified()
            && let Ok(listener) = bind_both_families(addr.port())
        {
            return Ok(Listener::Tcp(listener));
        }
        TcpListener::bind(addr).await.map(Listener::Tcp)
    }

    /// Accepts the next connection, and returns it with the address of its peer. Safe to cancel.
    pub async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        Ok(match self {
            Listener::Tcp(listener) => {
                let (stream, from) = listener.accept().await?;
                // A socket for both families shows an IPv4 peer as `::ffff:a.b.c.d`.
                (Stream::Tcp(stream), SocketAddr::new(from.ip().to_canonical(), from.port()))
            }
            Listener::Unix(listener) => (Stream::Unix(listener.accept().await?.0), NO_ADDRESS),
            Listener::Simulated(listener) => {
                let (stream, from) = poll_fn(|cx| listener.poll_accept(cx)).await;
                (Stream::Simulated(stream), from)
            }
        })
    }

    /// Returns the address that the listener is bound to.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Listener::Tcp(listener) => listener.local_addr(),
            Listener::Unix(_) => Ok(NO_ADDRESS),
            Listener::Simulated(listener) => Ok(listener.local_addr()),
        }
    }
}

fn bind_both_families(port: u16) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv6Addr::UNSPECIFIED, port).into())?;
    socket.listen(BACKLOG)
}

/// Evaluates `$call` with the socket of any variant.
macro_rules! with_socket {
    ($stream:expr, $socket:ident => $call:expr) => {
        match $stream {
            Stream::Tcp($socket) => $call,
            Stream::Unix($socket) => $call,
            Stream::Simulated($socket) => $call,
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        with_socket!(self.get_mut(), socket => Pin::new(socket).poll_read(cx, buf))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        with_socket!(self.get_mut(), socket => Pin::new(socket).poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        with_socket!(self.get_mut(), socket => Pin::new(socket).poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        with_socket!(self, socket => socket.is_write_vectored())
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        with_socket!(self.get_mut(), socket => Pin::new(socket).poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        with_socket!(self.get_mut(), socket => Pin::new(socket).poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    #[tokio::test]
    async fn the_unspecified_address_accepts_both_families_with_their_own_addresses() {
        let listener = Listener::bind((Ipv4Addr::UNSPECIFIED, 0).into()).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let mut peers: Vec<IpAddr> = vec![Ipv4Addr::LOCALHOST.into()];
        if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).await.is_ok() {
            peers.push(Ipv6Addr::LOCALHOST.into());
        }
        for peer in peers {
            let _client = TcpStream::connect((peer, port)).await.unwrap();
            assert_eq!(listener.accept().await.unwrap().1.ip(), peer);
        }
    }

    #[tokio::test]
    async fn a_port_that_is_in_use_for_ipv4_is_not_opened_for_ipv6_alone() {
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = taken.local_addr().unwrap().port();
        let error = Listener::bind((Ipv4Addr::UNSPECIFIED, port).into()).await.err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}
