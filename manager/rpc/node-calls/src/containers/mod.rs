//! Calls to the containers of tasks: exec, copies, forwarded ports, and the requests of Docker's
//! clients.
//!
//! ```text
//!   client ── Containers ──▶ manager ◀── Link ──── skepd ──▶ engine
//!                               ▲                    │
//!                               └────── Answer ──────┘
//! ```
//!
//! A node keeps a link to every manager (`links`). For a client's call (`service`), the manager
//! sends a command over the link, and the node opens a stream for its frames. `skep-engine` has
//! that side. Neither the leader nor another manager takes part.

mod data_calls;
mod image_calls;
mod links;
mod service;

pub(crate) use self::data_calls::answer_of;
pub use self::{links::Links, service::ContainersService};
