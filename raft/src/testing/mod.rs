//! Fakes for this crate's tests: a log store in memory, a state machine that records its calls, and
//! a group of cores on a network that the test controls.

mod channels;
mod group;
mod mem_store;
mod recorder;

pub use channels::Channels;
pub use group::{Group, Member as GroupMember};
pub use mem_store::MemStore;
pub use recorder::{Recorder, Seen};
