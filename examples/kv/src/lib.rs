//! A replicated key/value store over HTTP, as an example of a service based on [`skep_raft`].
//!
//! | file | contents |
//! |---|---|
//! | `command` | log entries and their limits |
//! | `state` | the replicated state, a pure function of the log |
//! | `watch` | bounded queues of watchers |
//! | `store` | the state for readers, and pending writes |
//! | `machine` | implements raft's `StateMachine` with the store |
//! | `member` | reads and writes for clients: through the leader, after a read barrier, with retries during leader changes |
//! | `http` | the HTTP API |
//! | `options`, `run` | the process: start, serve, stop |
//!
//! A write passes down this table and back: `http` parses it, `member` finds the leader, `store`
//! assigns a ticket and proposes it, raft commits it, `machine` applies it to `state`, and `store`
//! answers by its ticket. A read waits for a read barrier and then uses `state`.
//! examples/kv/README.md is the user's guide.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod command;
mod http;
pub mod machine;
pub mod member;
pub mod options;
pub mod run;
pub mod state;
pub mod store;
pub mod watch;
