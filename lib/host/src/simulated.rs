//! The interface of a simulated machine.

use std::{
    cell::RefCell,
    io,
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

/// A simulated machine. An address is `IP:PORT`, or the path of a unix socket.
pub trait SimulatedHost: Send + Sync {
    /// Opens a connection.
    fn connect(&self, addr: &str) -> BoxFuture<'static, io::Result<Box<dyn SimulatedStream>>>;
    /// Listens until the listener is dropped.
    fn listen(&self, addr: &str) -> io::Result<Box<dyn SimulatedListener>>;
    /// Resolves when the disk begins an operation.
    fn before_disk_operation(&self) -> BoxFuture<'static, ()>;
    /// Resolves when the disk reports the operation as complete.
    fn after_disk_operation(&self) -> BoxFuture<'static, ()>;
}

/// One end of a simulated connection. Dropping it closes it.
pub trait SimulatedStream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

/// A simulated listener.
pub trait SimulatedListener: Send + Sync {
    /// Polls for the next connection and the address of its peer.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<(Box<dyn SimulatedStream>, SocketAddr)>;
    /// Returns the local IP address and port.
    fn local_addr(&self) -> SocketAddr;
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<dyn SimulatedHost>>> = const { RefCell::new(None) };
}

/// Runs `work` as code of this machine. Its runtime must have one thread and a paused clock.
pub fn enter<R>(host: Arc<dyn SimulatedHost>, work: impl FnOnce() -> R) -> R {
    let outer = CURRENT.replace(Some(host));
    let result = work();
    CURRENT.set(outer);
    result
}

/// Returns the simulated machine that the calling code runs on, or `None` on a real one.
pub fn current() -> Option<Arc<dyn SimulatedHost>> {
    CURRENT.with_borrow(Clone::clone)
}
