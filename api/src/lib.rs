//! A manager's listeners, its gateway, and its connections to other managers.
//!
//! Incoming: [`listener`] accepts connections and identifies the caller. [`Gateway`] authorizes
//! each call and either passes it to a local service or forwards it to the leader ([`gateway`]).
//! [`routes`] is the table of which service is available where. Outgoing: [`ChannelPool`] holds
//! connections to other managers.
//!
//! This crate does not depend on the store or the raft node. What it needs from them is defined by
//! the traits in [`identity`] and [`leader`].

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod caller;
pub mod deadline;
pub mod disconnect;
pub mod fd_limit;
pub mod gateway;
pub mod health;
pub mod identity;
pub mod leader;
pub mod listener;
pub mod metadata;
pub mod pool;
mod process;
pub mod raft_service;
pub mod raft_transport;
pub mod removed;
pub mod routes;
mod security;
pub mod shared_answers;
pub mod snapshot_parts;
mod subject;
pub mod versions;

pub use caller::{Caller, CallerKind};
pub use disconnect::{Disconnect, OnDisconnect};
pub use gateway::{Gateway, GatewayContext};
pub use health::Health;
pub use identity::{Blacklist, IdentitySource, OwnIdentity, ServerTls};
pub use leader::{Leader, LeaderRoute};
pub use listener::{ControlSocket, RemoteListener};
pub use pool::{ChannelPool, Dial, DialError};
pub use process::ManagerProcess;
pub use raft_service::{RaftPort, RaftServices};
pub use raft_transport::{
    GrpcTransport, ManagerKind, StockPayloads, has_feature, knows_learners, manager_kind,
};
pub use security::{BULK_ALPN, RaftDial};
pub use subject::certificate_subject;

/// Maximum message size of ordinary methods; the same as SwarmKit's and tonic's.
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024;
