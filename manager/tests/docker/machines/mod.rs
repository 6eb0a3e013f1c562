//! Machines as users have them: a Docker Engine and a paired `skepd`, both with their default paths.

mod auto_engine;
mod curl;
mod machine;
mod new_swarm;
mod pairs;
mod shop;
mod shop_takeover;
mod sockets;
