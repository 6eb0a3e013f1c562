//! A daemon's work with the Docker Engine of its machine: [`local_engine`] pairs with it,
//! [`socket_mounts`] keeps the right socket in its containers, and `containers` answers the
//! managers' calls to them. `disks` measures the engine's disk space, and `images` frees it.
//! `proxy` gives Traefik its file and answers challenges. Volumes have a crate of their own.
//! `overlays` probes other nodes through the overlay networks, and `published_ports` finds what
//! blocks visitors. `holders` installs the holder's program, and `local_ports` opens the ports on
//! one address. `stops` gives a container its signal once, `strays` finds the containers of tasks
//! that should not run, and `foreign_writers` those that write to a task's data. `machine` reboots,
//! and stops tasks before a shutdown. `events` wakes the polling of all these.
//! `encryption` keeps encrypted networks from sending in clear after a reload of the firewall.
//! `attached` starts the plain containers that have waited for the swarm.

#![forbid(unsafe_code)]

mod attached;
mod containers;
mod disks;
mod encryption;
mod events;
mod foreign_writers;
mod holders;
mod images;
pub mod local_engine;
mod local_ports;
mod machine;
mod net_namespace;
mod overlays;
mod plugins;
mod proxy;
mod registry;
pub mod socket_mounts;
mod stops;
mod strays;

use skep_firewall::published_ports;

pub use self::machine::shutdown;
