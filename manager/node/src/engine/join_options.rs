//! How the local engine joins the swarm of its daemon.

use std::net::IpAddr;

use skep_input::InvalidValue;
use skep_proto::swarmkit::node_spec::Availability;
use zeroize::Zeroizing;

/// The options of `swarm init` or `swarm join` that apply to the engine.
#[derive(Clone, Default)]
pub struct EngineJoinOptions {
    /// The availability of the engine's node.
    pub availability: Availability,
    /// Address or interface for the traffic of overlay networks.
    pub data_path_addr: String,
    /// The token that the daemon joined with, if that made it a worker.
    pub token: Zeroizing<String>,
}

impl EngineJoinOptions {
    /// Refuses what the engine would refuse only after the daemon has entered the swarm.
    pub fn check(&self) -> Result<(), InvalidValue> {
        let addr = &self.data_path_addr;
        let is_interface =
            || if_addrs::get_if_addrs().is_ok_and(|all| all.iter().any(|own| own.name == *addr));
        if addr.is_empty()
            || addr.parse().is_ok_and(|ip: IpAddr| !ip.is_unspecified())
            || is_interface()
        {
            return Ok(());
        }
        Err(InvalidValue::new(format!(
            "data path address {addr:?}: name an IP address without a port, or an interface of this machine"
        )))
    }

    /// Replaces the availability active by pause. Returns whether it did.
    pub fn pause_if_active(&mut self) -> bool {
        let is_active = self.availability == Availability::Active;
        if is_active {
            self.availability = Availability::Pause;
        }
        is_active
    }
}
