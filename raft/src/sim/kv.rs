//! An example program: a few registers, clients that write and read them, and watchers.
//!
//! Each client performs one operation at a time at a member of its choice: it writes a unique
//! value, or reads after a barrier. The calls, results and their times form the history whose
//! linearizability is checked at the end.

mod clients;
mod machine;

pub use clients::Kv;
pub use machine::{KvMachine, Outcome};
