//! A live dashboard: the swarm in the browser.
//!
//! `live` follows the swarm once for all browsers, and keeps small rows of what pages show. A
//! browser gets them in one stream, and from then on every change. Pages change nothing themselves:
//! they run commands of `skep` (`command`), which they also show. `guard` refuses requests of other
//! sites, `access` those without a session, which `sign_in` starts. A `user` of the swarm has a
//! `live` of their own, which shows what the managers let them see. The pages are in `web/`.

#![forbid(unsafe_code)]

mod access;
mod allowed;
mod assets;
mod command;
mod guard;
mod live;
mod logs;
mod reply;
mod routes;
mod sign_in;
mod terminal;
mod user;

pub use access::{Access, Password, PasswordError};
pub use command::{Printed, RunError, Skep, Uploads};
pub use guard::{Hosts, PublicUrl};
pub use routes::{Dashboard, Options};
