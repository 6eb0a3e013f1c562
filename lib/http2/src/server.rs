//! Moves bytes between a socket and its [`Connection`], and notices a silent peer.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use http::Request;
use tokio::{
    io::{AsyncBufRead, AsyncWrite},
    time::{Instant, Sleep, sleep},
};
use tonic::body::Body;

use crate::{ConnectionError, Limits, ResponseFuture, connection::Connection};

/// Rounds of reading, running calls and writing, before other tasks have their turn.
const ROUNDS_PER_POLL: usize = 16;

/// Serves one connection until the peer closes it. Dropping it closes the connection, and drops its
/// calls.
pub struct Server<IO, H> {
    io: IO,
    connection: Connection<H>,
    /// When the peer sent something last; `None` after a ping, until it does again.
    heard_at: Option<Instant>,
    keepalive: Pin<Box<Sleep>>,
}

impl<IO, H> Server<IO, H>
where
    IO: AsyncBufRead + AsyncWrite + Unpin,
    H: FnMut(Request<Body>) -> ResponseFuture,
{
    /// A server that passes each request to `handler`. Must be called within a tokio runtime.
    pub fn new(io: IO, limits: Limits, handler: H) -> Self {
        Server {
            io,
            connection: Connection::new(limits, handler),
            heard_at: Some(Instant::now()),
            keepalive: Box::pin(sleep(limits.keepalive_interval)),
        }
    }

    /// Asks the peer to start no more calls. Keep polling: the server ends when the open calls have
    /// ended.
    pub fn shut_down(&mut self) {
        self.connection.shut_down();
    }

    fn check_keepalive(&mut self, cx: &mut Context<'_>) -> Result<(), ConnectionError> {
        let Limits { keepalive_interval, keepalive_timeout, .. } = self.connection.limits;
        while self.keepalive.as_mut().poll(cx).is_ready() {
            let heard_at = self.heard_at.ok_or(ConnectionError::KeepaliveTimeout)?;
            if heard_at.elapsed() < keepalive_interval {
                self.keepalive.as_mut().reset(heard_at + keepalive_interval);
            } else {
                self.heard_at = None;
                self.connection.output.ping([0; 8]);
                self.keepalive.as_mut().reset(Instant::now() + keepalive_timeout);
            }
        }
        Ok(())
    }

    /// Reads once. Returns the number of bytes, which is zero at the end.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<usize, ConnectionError>> {
        let bytes = ready!(Pin::new(&mut self.io).poll_fill_buf(cx))?;
        let (count, received) = (bytes.len(), self.connection.receive(bytes));
        Pin::new(&mut self.io).consume(count);
        self.heard_at = Some(Instant::now());
        if received.is_err() {
            // Tell the peer why, if that needs no waiting.
            let _ = self.poll_write(cx);
        }
        received?;
        Poll::Ready(Ok(count))
    }

    /// Writes all output.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let output = &mut self.connection.output;
        while !output.unwritten().is_empty() {
            match ready!(Pin::new(&mut self.io).poll_write(cx, output.unwritten()))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => output.written(count),
            }
        }
        Pin::new(&mut self.io).poll_flush(cx)
    }
}

impl<IO, H> Future for Server<IO, H>
where
    IO: AsyncBufRead + AsyncWrite + Unpin,
    H: FnMut(Request<Body>) -> ResponseFuture + Unpin,
{
    type Output = Result<(), ConnectionError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        for _ in 0..ROUNDS_PER_POLL {
            // A wakeup of a call during this round need not wake this task, because the round ends
            // by checking all calls.
            self.connection.waker.take();
            let may_have_input = self.connection.output.is_full()
                || match self.poll_read(cx)? {
                    Poll::Ready(0) => return Poll::Ready(Ok(())),
                    read => read.is_ready(),
                };
            // After reading: if this process stalled, the answer to a ping may have been waiting.
            self.check_keepalive(cx)?;
            self.connection.run_calls();
            if self.poll_write(cx)?.is_ready() && self.connection.has_shut_down() {
                return Pin::new(&mut self.io).poll_shutdown(cx).map_err(ConnectionError::Io);
            }
            if may_have_input && !self.connection.output.is_full() {
                continue;
            }
            self.connection.waker.register(cx.waker());
            if !self.connection.has_work() {
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}
