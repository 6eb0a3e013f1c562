//! Sockets, threads and disk waits of the machine that a node runs on.
//!
//! They are the system's, unless the calling thread is inside [`simulated::enter`]. Code that the simulation runs must get
//! them here: anything else would depend on real time.

pub mod net;
pub mod simulated;
mod threads;

pub use threads::{disk_operation, sleep_on_thread, spawn_blocking, spawn_thread};
