//! TCP and unix sockets.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    net::SocketAddr,
    path::Path,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream, UnixListener, UnixStream},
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
const NO_ADDRESS: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED), 0);

impl Listener {
    /// Listens on a TCP port.
    pub async fn bind(addr: SocketAddr) -> io::Result<Listener> {
        match current() {
            Some(host) => host.listen(&addr.to_string()).map(Listener::Simulated),
            None => TcpListener::bind(addr).await.map(Listener::Tcp),
        }
    }

    /// The next connection, and the address of its peer. Safe to drop.
    pub async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        Ok(match self {
            Listener::Tcp(listener) => {
                let (stream, from) = listener.accept().await?;
                (Stream::Tcp(stream), from)
            }
            Listener::Unix(listener) => (Stream::Unix(listener.accept().await?.0), NO_ADDRESS),
            Listener::Simulated(listener) => {
                let (stream, from) = poll_fn(|cx| listener.poll_accept(cx)).await;
                (Stream::Simulated(stream), from)
            }
        })
    }

    /// The bound address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Listener::Tcp(listener) => listener.local_addr(),
            Listener::Unix(_) => Ok(NO_ADDRESS),
            Listener::Simulated(listener) => Ok(listener.local_addr()),
        }
    }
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
