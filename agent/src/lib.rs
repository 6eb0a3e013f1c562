//! The worker side of the protocol: a session with a manager, heartbeats, assignments, and status
//! reports.
//!
//! An [`Agent`] finds a manager through a [`Connector`], registers, and serves the session until it
//! breaks; then it reconnects with growing delays. An [`Executor`] runs the tasks, and
//! [`IdentityEvents`] handles a new root, role or certificate. The agent itself decides nothing
//! about either. An agent is a single future, so a process can run thousands: a [`Fleet`] does,
//! each with its own identity and a simulating executor.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod agent;
pub mod connector;
pub mod description;
pub mod executor;
pub mod fleet;
mod identity;
pub mod lifecycle;
pub mod link;
mod logs;
pub mod remembered;
pub mod remotes;
mod reports;
mod session;
pub mod simulated;

pub use agent::{Agent, AgentConfig, AgentState};
pub use connector::{ConnectError, Connection, Connector, Dial, LocalFirst, Via};
pub use executor::{Assignments, Executor};
pub use fleet::Fleet;
pub use identity::IdentityEvents;
pub use remotes::{Remote, Remotes};
pub use reports::Reporter;
pub use session::SessionError;
