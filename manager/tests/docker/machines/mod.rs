//! Machines as users have them: a Docker Engine and a paired `skepd`, both with their default
//! paths.

mod addresses;
mod auto_engine;
mod broken_containers;
mod builds;
mod canary;
pub mod compose;
mod copies;
mod curl;
mod dashboard;
mod debugging;
mod draining;
mod holds;
mod https;
mod images;
mod logs;
mod machine;
mod new_address;
pub mod new_swarm;
mod one_offs;
mod overlays;
pub mod pairs;
mod plugins;
mod published_ports;
mod repeated_statuses;
mod shell;
mod shop;
mod shop_takeover;
pub mod sockets;
mod stale_vxlan;
mod started_tasks;
mod sticky;
mod transfers;
pub mod tutorial;
mod usage;
mod users;
pub mod volumes;
