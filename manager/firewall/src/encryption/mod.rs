//! The rules for encrypted networks. `tables` marks and filters their packets in nftables, and
//! `engine_rules` puts the engine's own rules back.

mod engine_rules;
mod tables;

use std::collections::BTreeSet;

pub use self::{engine_rules::EngineRules, tables::Tables};

/// The packets that must be encrypted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Traffic {
    /// The swarm's UDP port for VXLAN.
    pub port: u32,
    /// The VXLAN IDs of the engine's encrypted networks.
    pub ids: BTreeSet<u32>,
}
