//! Sockets, threads, disk waits and file locks of the machine that a node runs on.
//!
//! Sockets, threads and waits are the system's, unless the calling thread is inside
//! [`simulated::enter`]. Code that the simulation runs must get them here: anything else would
//! depend on real time.

mod atomic_file;
mod boot;
mod file_lock;
mod memory;
pub mod net;
mod print;
pub mod simulated;
mod threads;

pub use atomic_file::replace_file;
pub use boot::current_boot;
pub use file_lock::FileLock;
pub use memory::total_memory_bytes;
pub use threads::{disk_operation, sleep_on_thread, spawn_blocking, spawn_thread};
