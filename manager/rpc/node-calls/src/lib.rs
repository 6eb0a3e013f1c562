//! The gRPC services and loops that pass calls on to nodes: logs, calls to containers, resource
//! usage, stops of containers, ports on one address, reserved subnets, and probes of overlay
//! networks.
//!
//! `skep-node` creates these services and loops, and none of them knows that daemon.

#![forbid(unsafe_code)]

pub mod containers;
pub mod local_ports;
pub mod logs;
pub mod overlay_probes;
pub mod reserved_subnets;
pub mod stops;
#[cfg(test)]
mod tests;
pub mod usage;
