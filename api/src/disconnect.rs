//! Tells a service at once that the caller of a stream is gone: its process died, or it left for
//! another manager.
//!
//! The request of each call with a streaming response has an [`OnDisconnect`] in its extensions,
//! also if another manager forwarded the call. A service registers a callback before it answers:
//!
//! ```
//! # use skep_api::{Disconnect, OnDisconnect};
//! # fn session(request: &tonic::Request<()>) {
//! if let Some(on_disconnect) = request.extensions().get::<OnDisconnect>() {
//!     on_disconnect.call(|disconnect| match disconnect {
//!         Disconnect::Caller => { /* expect the node back soon, or count it as down */ }
//!         Disconnect::Forwarded => { /* the same, unless the other manager is stopping */ }
//!         Disconnect::Forwarder => { /* says nothing about the node */ }
//!     });
//! }
//! # }
//! ```
//!
//! The callback runs at most once, and not if the service ended the stream. It must not block. It
//! costs no task, and nothing while the stream is open. A node that registers again, with a new
//! connection, may do so before the end of the old one is noticed, so the callback should know
//! which stream it belongs to.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use bytes::Bytes;
use http::{Request, Response};
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use tonic::{Status, body::Body};

use crate::caller::{Caller, CallerKind};

/// Who closed the connection of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disconnect {
    /// The caller, which was connected to this manager.
    Caller,
    /// The manager that forwarded the call ended it, and is still connected: the caller is gone
    /// from there, or that manager is stopping.
    Forwarded,
    /// The connection of the manager that forwarded the call broke. The caller may still be
    /// running, and then looks for another manager.
    Forwarder,
}

type Callback = Box<dyn FnOnce(Disconnect) + Send>;

/// Registers what to do when the caller of a stream is gone: see the [module](self).
#[derive(Clone, Default)]
pub struct OnDisconnect(Arc<Mutex<Option<Callback>>>);

impl OnDisconnect {
    /// Registers the callback to run when the caller is gone. Replaces an earlier callback of the
    /// same stream.
    pub fn call(&self, callback: impl FnOnce(Disconnect) + Send + 'static) {
        *self.0.lock() = Some(Box::new(callback));
    }

    /// Runs the callback, if there is one. The gateway does so; others only in tests.
    pub fn run(&self, disconnect: Disconnect) {
        let callback = self.0.lock().take();
        if let Some(callback) = callback {
            callback(disconnect);
        }
    }
}

/// Whether a connection is still open. The listener adds it to each request.
#[derive(Clone, Default)]
pub(crate) struct ConnectionState(Arc<AtomicBool>);

impl ConnectionState {
    /// Records that the peer closed the connection, or that it broke. This is called before the
    /// HTTP/2 layer notices, and so before any of the connection's streams is dropped.
    pub fn close(&self) {
        self.0.store(true, Relaxed);
    }

    fn is_closed(&self) -> bool {
        self.0.load(Relaxed)
    }
}

/// Calls the callback of a stream when it is dropped before its end.
pub(crate) struct StreamGuard {
    on_disconnect: OnDisconnect,
    connection: ConnectionState,
    is_forwarded: bool,
}

impl StreamGuard {
    /// Adds an [`OnDisconnect`] to a request. Keep the guard for as long as the request is handled.
    pub fn new(request: &mut Request<Body>) -> StreamGuard {
        let on_disconnect = OnDisconnect::default();
        let extensions = request.extensions_mut();
        let connection = extensions.remove::<ConnectionState>().unwrap_or_default();
        let caller = extensions.get::<Caller>();
        let is_forwarded = caller.is_some_and(|c| matches!(c.kind, CallerKind::Forwarded { .. }));
        extensions.insert(on_disconnect.clone());
        StreamGuard { on_disconnect, connection, is_forwarded }
    }

    /// Moves the guard into the response body, if the service has registered a callback.
    pub fn attach(self, response: Response<Body>) -> Response<Body> {
        if self.on_disconnect.0.lock().is_none() {
            return response;
        }
        response.map(|body| Body::new(GuardedBody { body, guard: self }))
    }

    fn disarm(&self) {
        self.on_disconnect.0.lock().take();
    }
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.on_disconnect.run(match (self.is_forwarded, self.connection.is_closed()) {
            (false, _) => Disconnect::Caller,
            (true, false) => Disconnect::Forwarded,
            (true, true) => Disconnect::Forwarder,
        });
    }
}

/// A response body that runs the disconnect callback if it is dropped before the service ends it.
struct GuardedBody {
    body: Body,
    guard: StreamGuard,
}

impl Drop for GuardedBody {
    /// Disarms the guard if the body has ended. A response that is only an error status has no
    /// frames, so `poll_frame` may never see its end.
    fn drop(&mut self) {
        if http_body::Body::is_end_stream(&self.body) {
            self.guard.disarm();
        }
    }
}

impl http_body::Body for GuardedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = std::task::ready!(Pin::new(&mut self.body).poll_frame(cx));
        if !matches!(&frame, Some(Ok(frame)) if frame.is_data()) {
            self.guard.disarm();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
