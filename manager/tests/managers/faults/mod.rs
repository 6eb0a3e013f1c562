//! Managers that freeze, crash or run out of resources, and networks that are cut, lossy or slow.
//! After each fault, no acknowledged write is lost, there is one leader, and writes continue.
//!
//! Network faults need root; without it these tests are skipped.

mod agreement;
mod crashes;
mod distance;
mod fresh_reads;
mod frozen;
mod handover;
mod lost_machine;
mod partitions;
mod resources;
mod slow_reader;
mod split_network;
