//! An HTTP/2 server (RFC 9113) for thousands of gRPC connections that are idle most of the time.
//!
//! An idle connection holds no buffer, and its calls run in its own task. So a call must not
//! compute for long: the other calls of its connection would wait. There is no server push, no
//! CONNECT, and no priority between streams.
//!
//! `server` reads, writes and keeps the time. `connection` has the protocol without any of that: it
//! takes the frames of `frame`, makes requests with `hpack` and `head`, and runs a `call` for each.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod call;
mod connection;
mod error;
mod frame;
mod head;
mod hpack;
mod output;
mod request_body;
mod server;

use std::time::Duration;

pub use error::{ConnectionError, ProtocolError};
use futures::future::BoxFuture;
use http::Response;
pub use server::Server;
use tonic::body::Body;

/// The future that a handler returns for a request. It is dropped when the peer cancels the call,
/// or the connection ends.
pub type ResponseFuture = BoxFuture<'static, Response<Body>>;

/// Limits of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum concurrent calls. Each may hold 64 KiB of its request that the handler has not read.
    pub streams: u32,
    /// Maximum size of a call's headers, compressed or not.
    pub header_list_bytes: u32,
    /// A peer that is silent for this long gets a ping.
    pub keepalive_interval: Duration,
    /// The connection ends if the peer then stays silent for this long.
    pub keepalive_timeout: Duration,
}
