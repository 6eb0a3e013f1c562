//! A client's byte stream, which hyper shares with the code that watches for its end.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::{
    io::{
        AsyncBufRead as _, AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite,
        BufReader, ReadBuf,
    },
    time::{Instant, sleep},
};

use super::long_urls::{LINE_BYTES_MAX, Requests};

/// Over TCP a closed connection looks like a half-closed one, so both end after this time without
/// output.
const HALF_CLOSED_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const CLOSE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// An accepted connection.
pub trait Io: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> Io for T {}

/// All clones must be polled by one task, because a socket keeps one waker per direction.
#[derive(Clone)]
pub struct ClientStream(Arc<Mutex<Inner>>);

struct Inner {
    io: BufReader<Box<dyn Io>>,
    /// Returned before anything from `io`.
    unread: Bytes,
    requests: Requests,
    last_write: Instant,
}

impl ClientStream {
    /// Waits for the first request line.
    pub async fn accept(io: impl Io) -> io::Result<ClientStream> {
        let mut io = BufReader::new(Box::new(io) as Box<dyn Io>);
        let (mut line, mut requests) = (Vec::new(), Requests::default());
        // Anything but a method name, such as a TLS handshake, may have no line end. hyper refuses
        // it at once.
        if io.fill_buf().await?.first().is_some_and(u8::is_ascii_uppercase) {
            (&mut io).take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut line).await?;
        } else {
            requests.stop();
        }
        let unread = requests.feed(&encode_quotes(&line)).into();
        let inner = Inner { io, unread, requests, last_write: Instant::now() };
        Ok(ClientStream(Arc::new(Mutex::new(inner))))
    }

    /// Whether a newly accepted stream starts with the HTTP/2 preface.
    pub fn is_http2(&self) -> bool {
        self.0.lock().unread.starts_with(b"PRI * HTTP/2.0")
    }

    /// Puts bytes back, to be read next. What follows is no longer HTTP.
    pub fn unread(&self, bytes: &[u8]) {
        let mut inner = self.0.lock();
        let held = inner.requests.stop();
        inner.unread = [bytes, &inner.unread, &held].concat().into();
    }

    /// Resolves when the client no longer waits for a response. A client that only closed its
    /// sending side still waits. Poll it after the reader of the stream.
    pub async fn abandoned(&self) {
        if poll_fn(|cx| self.poll_end_of_input(cx)).await.is_err() {
            return;
        }
        self.0.lock().last_write = Instant::now();
        while !poll_fn(|cx| Poll::Ready(self.is_closed_or_idle(cx))).await {
            sleep(CLOSE_CHECK_INTERVAL).await;
        }
    }

    fn poll_end_of_input(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match ready!(Pin::new(&mut self.0.lock().io).poll_fill_buf(cx))? {
            [] => Poll::Ready(Ok(())),
            // This is polled again after the reader has taken the input.
            _ => Poll::Pending,
        }
    }

    /// Resolves when the client has closed both directions, where that can be seen.
    pub async fn closed(&self) {
        while !poll_fn(|cx| Poll::Ready(self.is_closed(cx))).await {
            sleep(CLOSE_CHECK_INTERVAL).await;
        }
    }

    fn is_closed(&self, cx: &mut Context<'_>) -> bool {
        // On a unix socket even an empty write fails once the peer has closed both directions.
        matches!(Pin::new(&mut self.0.lock().io).poll_write(cx, &[]), Poll::Ready(Err(_)))
    }

    fn is_closed_or_idle(&self, cx: &mut Context<'_>) -> bool {
        self.is_closed(cx) || self.0.lock().last_write.elapsed() >= HALF_CLOSED_IDLE_TIMEOUT
    }
}

/// `curl -g` sends `?filters={"name":["web"]}` as typed. Go accepts the quotes, and hyper does not.
fn encode_quotes(line: &[u8]) -> Bytes {
    line.split(|byte| *byte == b'"').collect::<Vec<_>>().join(b"%22".as_slice()).into()
}

impl AsyncRead for ClientStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let inner = &mut *self.0.lock();
        while inner.unread.is_empty() {
            let room = buf.remaining();
            if inner.requests.passes(room) {
                ready!(Pin::new(&mut inner.io).poll_read(cx, buf))?;
                inner.requests.skip(room - buf.remaining());
                return Poll::Ready(Ok(()));
            }
            let input = ready!(Pin::new(&mut inner.io).poll_fill_buf(cx))?;
            let count = input.len();
            let output =
                if count == 0 { inner.requests.stop() } else { inner.requests.feed(input) };
            inner.unread = output.into();
            Pin::new(&mut inner.io).consume(count);
        }
        let count = inner.unread.len().min(buf.remaining());
        buf.put_slice(&inner.unread.split_to(count));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut inner = self.0.lock();
        inner.last_write = Instant::now();
        Pin::new(&mut inner.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().io.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().io).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncWriteExt as _, net::UnixStream};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_closed_connection_ends_at_once_and_a_half_closed_one_when_idle() {
        for is_closed in [true, false] {
            let (mut client, server) = UnixStream::pair().unwrap();
            client.shutdown().await.unwrap();
            let _open = (!is_closed).then_some(client);
            let stream = ClientStream::accept(server).await.unwrap();
            let start = Instant::now();
            stream.abandoned().await;
            assert_eq!(start.elapsed() < HALF_CLOSED_IDLE_TIMEOUT, is_closed);
        }
    }
}
