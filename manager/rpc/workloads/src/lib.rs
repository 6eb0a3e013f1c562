//! The gRPC services that show and explain workloads: their state, their placement, the moves of
//! their tasks, their networks and their certificates.
//!
//! `skep-node` creates these services and loops, and none of them knows that daemon.

#![forbid(unsafe_code)]

pub mod https;
pub mod moves;
pub mod networks;
pub mod scheduling;
pub mod workloads;
