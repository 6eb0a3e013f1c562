//! The listeners: TCP with TLS for other nodes, and the control socket for this machine.
//!
//! A listener accepts connections, identifies the caller, and serves HTTP/2 with the given service.
//! Each request has a [`Caller`](crate::Caller) in its extensions. The gateway does the
//! authorization.

mod admission;
mod connection;
mod control;
mod dismissal;
mod observed;
mod prefixed;
mod remote;
mod socket_file;
mod stats;
mod users;
mod worker;

pub use admission::HANDSHAKES_MAX;
pub use connection::{ANONYMOUS_STREAMS_MAX, MANAGER_STREAMS_MAX, SHUTDOWN_GRACE};
pub use control::{CONTROL_CONNECTIONS_MAX, ControlSocket};
pub use remote::{ANONYMOUS_CONNECTIONS_MAX, CONNECTIONS_MAX, HANDSHAKE_TIMEOUT, RemoteListener};
pub use socket_file::{BindError, SocketFile};
pub use stats::{ListenerCounts, ListenerStats};
pub use users::{USER_CONNECTIONS_MAX, UserPort};
pub use worker::WORKER_STREAMS_MAX;
