//! The packet rules of this machine. [`published_ports`] finds what blocks visitors,
//! [`local_ports`] forwards the ports on one address, and [`encryption`] keeps encrypted networks
//! from sending in clear. Nothing here calls the Docker Engine.

#![forbid(unsafe_code)]

pub mod changes;
pub mod encryption;
pub mod local_ports;
mod nftables;
pub mod published_ports;
