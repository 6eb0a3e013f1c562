//! The options of `skep swarm init`, and their validation.

use std::{net::IpAddr, ops::RangeInclusive, time::Duration};

use ipnet::IpNet;
use skep_allocator::ipam::{DefaultPools, Routes};
use skep_input::InvalidValue;
use skep_objects::network::subnets::automatic_pools;
use skep_proto::skep::MachineRoutes;
use skep_records::machine_routes;

use crate::leader::defaults;

/// The shortest lifetime of a node certificate, as in SwarmKit.
const NODE_CERT_EXPIRY_MIN: Duration = Duration::from_secs(3600);
/// The UDP ports that Docker accepts for overlay traffic.
const DATA_PATH_PORTS: RangeInclusive<u32> = 1024..=49151;
/// The largest number of default address pools.
const ADDRESS_POOLS_MAX: usize = 64;

/// Settings of a new cluster.
#[derive(Clone, Debug)]
pub struct NewClusterOptions {
    /// Whether the key of each manager is encrypted with an unlock key.
    pub autolock: bool,
    /// The pools from which networks without a subnet get one.
    pub default_address_pool: Vec<String>,
    /// The prefix length of the subnets from those pools; 0 for the default.
    pub subnet_size: u32,
    /// The UDP port of overlay traffic; 0 for Docker's default.
    pub data_path_port: u32,
    /// The address for overlay traffic, if it is not the advertised one.
    pub data_path_ip: Option<IpAddr>,
    /// The lifetime of node certificates.
    pub node_cert_expiry: Duration,
    /// The interval between a worker's heartbeats.
    pub heartbeat_period: Duration,
    /// Use SwarmKit's raft timing, so that stock managers can be members.
    pub swarmkit_compatible: bool,
    /// Log entries between two snapshots.
    pub snapshot_interval: u64,
}

impl Default for NewClusterOptions {
    fn default() -> NewClusterOptions {
        NewClusterOptions {
            autolock: false,
            data_path_ip: None,
            default_address_pool: Vec::new(),
            subnet_size: 0,
            data_path_port: 0,
            node_cert_expiry: defaults::NODE_CERT_EXPIRY,
            heartbeat_period: skep_objects::cluster::DEFAULT_HEARTBEAT_PERIOD,
            swarmkit_compatible: false,
            snapshot_interval: defaults::SNAPSHOT_INTERVAL,
        }
    }
}

impl NewClusterOptions {
    /// Returns the address pools as they are stored, without host bits. If none is given and the
    /// machine's routes cover the default one, returns another. Fails if the routes leave no room.
    pub fn address_pools(&self, machine: &MachineRoutes) -> Result<Vec<String>, InvalidValue> {
        let given = self.default_address_pool.iter().filter_map(|text| text.parse().ok());
        let stored = Vec::from_iter(given.map(|pool: IpNet| pool.trunc().to_string()));
        let pools = DefaultPools::parse(&stored, self.subnet_size)
            .map_err(|error| InvalidValue::new(error.to_string()))?;

        let routes = Routes::new(&pools, machine_routes::destinations(machine));
        let block = pools.first_block(routes);
        if block.is_some_and(|block| pools.pools().iter().any(|pool| pool.contains(&block))) {
            return Ok(stored);
        }
        let other = block.and_then(|block| automatic_pools().find(|pool| pool.contains(&block)));
        other.filter(|_| stored.is_empty()).map(|pool| vec![pool.to_string()]).ok_or_else(|| {
            InvalidValue::new(
                "this machine has routes to all addresses of the default address pool; see \
                 'ip route show table all', and name an unused range with --default-addr-pool",
            )
        })
    }

    /// Validates the settings.
    pub fn check(&self) -> Result<(), InvalidValue> {
        if self.node_cert_expiry < NODE_CERT_EXPIRY_MIN {
            return Err(InvalidValue::new("the certificate expiry must be one hour at least"));
        }
        self.check_address_pools()?;
        if self.data_path_port != 0 && !DATA_PATH_PORTS.contains(&self.data_path_port) {
            return Err(InvalidValue::new(format!(
                "Datapath port number is not in valid range ({}-{}) : {}",
                DATA_PATH_PORTS.start(),
                DATA_PATH_PORTS.end(),
                self.data_path_port
            )));
        }
        Ok(())
    }

    fn check_address_pools(&self) -> Result<(), InvalidValue> {
        if self.default_address_pool.len() > ADDRESS_POOLS_MAX {
            return Err(InvalidValue::new(format!(
                "at most {ADDRESS_POOLS_MAX} default address pools can be given"
            )));
        }

        let mut pools: Vec<IpNet> = Vec::new();
        for text in &self.default_address_pool {
            let pool: IpNet = text.parse().map_err(|_| {
                InvalidValue::new(format!(
                    "default address pool {text:?} is not a subnet such as 10.20.0.0/16"
                ))
            })?;
            if let Some(other) = pools.iter().find(|p| p.contains(&pool) || pool.contains(*p)) {
                return Err(InvalidValue::new(format!(
                    "default address pools {other} and {pool} overlap"
                )));
            }
            if self.subnet_size != 0 && self.subnet_size < u32::from(pool.prefix_len()) {
                return Err(InvalidValue::new(format!(
                    "a subnet size of {} does not fit into the default address pool {pool}",
                    self.subnet_size
                )));
            }
            pools.push(pool);
        }

        if self.subnet_size != 0 && !(1..=30).contains(&self.subnet_size) {
            return Err(InvalidValue::new(
                "the subnet size must be a prefix length between 1 and 30",
            ));
        }
        let pools = DefaultPools::parse(&self.default_address_pool, self.subnet_size)
            .map_err(|error| InvalidValue::new(error.to_string()))?;
        let is_one_subnet = pools.pools().iter().all(|p| p.prefix_len() == pools.subnet_prefix());
        // An operator who names a pool with room for only one subnet means that.
        if self.default_address_pool.is_empty() && is_one_subnet {
            return Err(InvalidValue::new(format!(
                "a subnet size of {} leaves no addresses for a second network; choose a larger number",
                self.subnet_size
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_options_of_a_new_cluster_are_refused() {
        let options = |pools: &[&str], size| NewClusterOptions {
            default_address_pool: pools.iter().map(|&p| p.to_owned()).collect(),
            subnet_size: size,
            ..Default::default()
        };
        let with_pools = |count| NewClusterOptions {
            default_address_pool: (0..count).map(|n: u8| format!("10.{n}.0.0/16")).collect(),
            ..Default::default()
        };
        let cases = [
            (with_pools(64), None),
            (with_pools(65), Some("at most 64 default address pools")),
            (options(&[], 0), None),
            (options(&["10.20.0.0/16", "10.21.0.0/16"], 24), None),
            (options(&["10.20.0.0"], 0), Some("is not a subnet")),
            (options(&["10.20.0.0/16", "10.20.1.0/24"], 0), Some("overlap")),
            (options(&["10.20.0.0/16"], 8), Some("does not fit")),
            (options(&[], 31), Some("between 1 and 30")),
            (options(&[], 8), Some("no addresses for a second network")),
            (options(&["10.20.0.0/24"], 24), None),
            (options(&["10.20.0.0/26"], 0), Some("is smaller than one /24 subnet")),
            (NewClusterOptions { data_path_port: 4790, ..options(&[], 0) }, None),
            (
                NewClusterOptions { data_path_port: 80, ..options(&[], 0) },
                Some("Datapath port number is not in valid range (1024-49151)"),
            ),
        ];

        for (options, expected) in cases {
            match (options.check(), expected) {
                (Ok(()), None) => {}
                (Err(error), Some(part)) => assert!(error.to_string().contains(part), "{error}"),
                (result, expected) => panic!("{options:?}: {result:?}, expected {expected:?}"),
            }
        }

        let short =
            NewClusterOptions { node_cert_expiry: Duration::from_secs(60), ..Default::default() };
        assert!(short.check().is_err());
    }
}
