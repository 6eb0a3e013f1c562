//! Deterministic simulation: three to five members with the real core and log, on a simulated disk,
//! network and clock, in one thread. A seed determines the whole history.
//!
//! | file | contents |
//! |---|---|
//! | `world` | the event loop: takes the next event, executes it, checks the invariants |
//! | `event` | events, ordered by virtual time |
//! | `node` | a member and the place where it runs |
//! | `driver`, `writer`, `delivery` | the work of the node's task, its log writer and its transport |
//! | `leader_check` | closed connections, and checks whether the leader is gone |
//! | `lifecycle` | starts, crashes and stops of members |
//! | `network` | message latency and loss |
//! | `operator` | joins, removals, address changes, leadership transfers |
//! | `faults` | fault injection |
//! | [`invariants`] | what must hold at all times, one file each |
//! | [`program`] | the interface for a replicated state machine and its clients |
//! | [`kv`] | an example program: registers with watches |
//! | [`sabotage`] | bugs to inject, to show that the simulation finds them |
//! | [`runner`] | runs many seeds on many threads, and replays one |
//!
//! Apart from the runner's threads, nothing here reads a clock, sleeps, spawns, or uses any random
//! source but the seed.

pub(crate) mod delivery;
mod driver;
#[cfg(test)]
mod election_tests;
mod event;
mod faults;
pub mod invariants;
pub mod kv;
mod leader_check;
mod lifecycle;
mod network;
mod node;
mod operator;
pub mod program;
pub mod runner;
pub mod sabotage;
mod scenario;
mod trace;
mod world;
mod writer;

pub use invariants::Violation;
pub use program::{Host, Program, ReadToken, Turn, Watched};
pub use sabotage::Sabotage;
pub use scenario::Scenario;
pub use world::{Report, run};
