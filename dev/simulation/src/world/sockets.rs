//! The simulated network as the sockets that product code uses.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use parking_lot::Mutex;
use skep_host::simulated::{SimulatedListener, SimulatedStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{
    HostId,
    network::{ListenerId, Network, SocketId, ip},
};

/// Client ports begin here.
const FIRST_CLIENT_PORT: u16 = 32_768;

pub type SharedNetwork = Arc<Mutex<Network>>;

pub async fn connect(
    network: SharedNetwork,
    host: HostId,
    addr: String,
) -> io::Result<Box<dyn SimulatedStream>> {
    let socket = network.lock().connect(host, &addr);
    let stream = Stream { network, socket };
    poll_fn(|cx| stream.network.lock().poll_connected(socket, cx)).await?;
    Ok(Box::new(stream))
}

pub fn listen(
    network: SharedNetwork,
    host: HostId,
    addr: &str,
) -> io::Result<Box<dyn SimulatedListener>> {
    let id = (host, addr.to_owned());
    network.lock().listen(&id)?;
    Ok(Box::new(Listener { network, id }))
}

struct Stream {
    network: SharedNetwork,
    socket: SocketId,
}

impl SimulatedStream for Stream {}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = self.network.lock().poll_read(self.socket, buf.remaining(), cx);
        read.map_ok(|data| buf.put_slice(&data))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut data = Vec::with_capacity(bufs.iter().map(|buf| buf.len()).sum());
        bufs.iter().for_each(|buf| data.extend_from_slice(buf));
        let written = data.len();
        Poll::Ready(self.network.lock().write(self.socket, Bytes::from(data)).map(|()| written))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.network.lock().shut_down(self.socket);
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.network.lock().close(self.socket);
    }
}

struct Listener {
    network: SharedNetwork,
    id: ListenerId,
}

impl SimulatedListener for Listener {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<(Box<dyn SimulatedStream>, SocketAddr)> {
        let accepted = self.network.lock().poll_accept(&self.id, cx);
        accepted.map(|(socket, from)| {
            let stream: Box<dyn SimulatedStream> =
                Box::new(Stream { network: self.network.clone(), socket });
            (stream, (ip(from), FIRST_CLIENT_PORT | socket as u16).into())
        })
    }

    fn local_addr(&self) -> SocketAddr {
        let (host, addr) = &self.id;
        addr.parse().unwrap_or((ip(*host), 0).into())
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.network.lock().stop_listening(&self.id);
    }
}
