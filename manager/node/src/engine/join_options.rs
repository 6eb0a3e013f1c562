//! How the local engine joins the swarm of its daemon.

use std::net::IpAddr;

use skep_input::InvalidValue;
use skep_proto::swarmkit::node_spec::Availability;
use zeroize::Zeroizing;

use crate::config::resolved;

/// The options of `swarm init` or `swarm join` that apply to the engine.
#[derive(Clone, Default)]
pub struct EngineJoinOptions {
    /// The availability of the engine's node.
    pub availability: Availability,
    /// Address or interface for the traffic of overlay networks.
    pub data_path_addr: String,
    /// The address that the engine is to listen on.
    pub listen_ip: Option<IpAddr>,
    /// The address by which other nodes reach the engine.
    pub advertise_ip: Option<IpAddr>,
    /// The token that the daemon joined with, if that made it a worker.
    pub token: Zeroizing<String>,
}

/// The addresses of an engine that is in a swarm. It reads them only when it starts.
#[derive(Clone, Debug, Default)]
pub struct EngineAddresses {
    /// The address by which other nodes reach the engine.
    pub advertise_ip: Option<IpAddr>,
    /// The address that the engine listens on; `None` for all IPv4 addresses.
    pub listen_ip: Option<IpAddr>,
    /// The address for the traffic of overlay networks.
    pub data_path_ip: Option<IpAddr>,
}

impl EngineAddresses {
    /// Refuses the options that would have no effect on this engine.
    pub fn check(&self, asked: &EngineJoinOptions) -> Result<(), InvalidValue> {
        asked.check()?;
        let data_path_ip = resolved(&asked.data_path_addr).ok().map(|addr| addr.host.parse().ok());
        let option = if asked.listen_ip.is_some() && asked.listen_ip != self.listen_ip {
            "--listen-addr"
        } else if data_path_ip.is_some_and(|ip| ip != self.data_path_ip) {
            "--data-path-addr"
        } else if asked.availability != Availability::Active {
            "--availability"
        } else {
            return Ok(());
        };
        Err(InvalidValue::new(format!(
            "the Docker Engine of this machine is in a swarm already, and keeps its addresses and \
             its availability; leave out {option}"
        )))
    }
}

impl EngineJoinOptions {
    /// Refuses what the engine would refuse only after the daemon has entered the swarm.
    pub fn check(&self) -> Result<(), InvalidValue> {
        let addr = &self.data_path_addr;
        let is_interface = || {
            if_addrs::get_if_addrs()
                .is_ok_and(|all| all.iter().any(|interface| interface.name == *addr))
        };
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

    /// Returns the address for overlay traffic, or the first one of its interface.
    pub fn data_path_ip(&self) -> Option<IpAddr> {
        resolved(&self.data_path_addr).ok()?.host.parse().ok()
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
