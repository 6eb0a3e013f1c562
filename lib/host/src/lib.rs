//! Sockets, threads, disk waits and file locks of the machine that a node runs on.
//!
//! Sockets, threads and waits are the system's, unless the calling thread is inside
//! [`simulated::enter`]. Code that the simulation runs must get them here: anything else would
//! depend on real time.

mod boot;
mod file_lock;
pub mod net;
pub mod simulated;
mod threads;

pub use boot::current_boot;
pub use file_lock::FileLock;
pub use threads::{disk_operation, sleep_on_thread, spawn_blocking, spawn_thread};
