//! The code that all commands of `skep` share: the connection to a daemon, input, output and
//! errors.
//!
//! `target` chooses the daemon, and `connect` and `remote` connect to it. `objects`, `resolve` and
//! `stored` find objects. `output`, `fields` and `page` print them; their JSON is made in the crate
//! `skep-docker-json`. `errors` has the error type of all commands and the exit codes. `wait` is
//! how all of them wait.

#![forbid(unsafe_code)]

// First, so that its macros apply to all other modules.
#[macro_use]
pub mod console;

pub mod browser;
pub mod concurrent;
pub mod connect;
pub mod errors;
pub mod fields;
pub mod findings;
pub mod input;
pub mod message_json;
pub mod name_arg;
pub mod objects;
pub mod order;
pub mod output;
pub mod page;
pub mod ports;
pub mod question;
pub mod remote;
pub mod resolve;
pub mod session;
pub mod stored;
pub mod target;
pub mod wait;
