//! Real peers for tests and measurements: [`skepd_process`] starts `skepd` processes on loopback,
//! [`docker_hosts`] starts stock Docker Engines in network namespaces, [`network`] creates the
//! namespaces and injects network faults, [`replica`] reads the objects of one manager,
//! [`described`] compares them with those of another, and [`writers`] write continuously.
//!
//! Everything that is started here stops when its value is dropped, also after a panic; hosts stop
//! even if this process is killed. Only processes that were started here get signals.

#![forbid(unsafe_code)]

pub mod command;
pub mod dashboard_process;
pub mod described;
pub mod docker_hosts;
pub mod examples;
pub mod log_tail;
pub mod messages;
pub mod minio;
pub mod network;
pub mod packages;
pub mod project_history;
pub mod reference;
pub mod released;
pub mod replica;
pub mod requirements;
pub mod restic;
pub mod skepd_process;
pub mod slow_line;
pub mod small_disk;
pub mod wait;
pub mod writers;
