//! Machines as users have them: a Docker Engine and a paired `skepd`, both with their default
//! paths.

mod auto_engine;
mod canary;
mod curl;
mod debugging;
mod draining;
mod machine;
mod new_swarm;
mod pairs;
mod shell;
mod shop;
mod shop_takeover;
mod sockets;
mod stale_vxlan;
mod sticky;
mod usage;
mod users;
