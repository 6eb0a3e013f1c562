//! The runtime support of the generated gRPC clients and servers.
//!
//! tonic's code for a call is generic over the request, the response and the body, and prost's
//! over the buffer. Used directly, both are compiled again for each method in each crate that
//! calls or serves it. Here tonic only sees [`Outgoing`] and `Bytes`, and each message is encoded
//! and decoded by functions that are compiled once, in this crate.

pub mod client;
mod message;
pub mod server;

pub(crate) use self::message::impl_wire;
pub use self::message::{Outgoing, Wire};
