//! Machines as users have them: a Docker Engine and a paired `skepd`, both with their default paths.

mod auto_engine;
mod curl;
mod machine;
mod pairs;
mod restarts;
mod sockets;
