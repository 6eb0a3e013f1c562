//! Machines as users have them: a Docker Engine and a paired `skepd`, both with their default
//! paths.

mod addresses;
mod auto_engine;
mod canary;
mod copies;
mod curl;
mod dashboard;
mod debugging;
mod draining;
mod https;
mod images;
mod machine;
mod new_swarm;
mod pairs;
mod plugins;
mod shell;
mod shop;
mod shop_takeover;
mod sockets;
mod stale_vxlan;
mod sticky;
mod transfers;
mod tutorial;
mod usage;
mod users;
mod volumes;
