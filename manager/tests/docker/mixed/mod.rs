//! Raft groups with stock managers and Skep managers.

mod admission;
mod compacted;
mod deployments;
mod failed_join;
mod faults;
mod members;
