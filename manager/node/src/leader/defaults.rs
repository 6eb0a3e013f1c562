//! The objects that a new cluster begins with. Pure: values in, objects out.

use std::{collections::BTreeMap, time::Duration};

use rand::Rng;
use skep_allocator::ipam::{DefaultPools, Routes};
use skep_control::raft_timing::{TIMING_FAST, TIMING_LABEL};
use skep_objects::{
    cluster,
    images::image_cleanup::{self, ImageCleanup},
    network::{PREDEFINED_LABEL, encryption, overlay::MTU_OPTION},
};
use skep_proto::{
    ids::{ClusterId, NetworkId, NodeId},
    prost_types,
    skep::MachineRoutes,
    swarmkit::{
        Annotations, CaConfig, Certificate, Cluster, ClusterSpec, DispatcherConfig, Driver,
        EncryptionConfig, EncryptionKey, IpamConfig, IpamOptions, IssuanceStatus, Network,
        NetworkSpec, Node, NodeRole, NodeSpec, OrchestrationConfig, RaftConfig, RootCa,
        TaskDefaults, ipam_config::AddressFamily, issuance_status, node_spec,
    },
};
use skep_records::machine_routes;

/// How long a node's certificate lives (SwarmKit's default, 90 days).
pub const NODE_CERT_EXPIRY: Duration = Duration::from_secs(90 * 24 * 3600);
/// Log entries between two snapshots (SwarmKit's default).
pub const SNAPSHOT_INTERVAL: u64 = 10_000;
/// Log entries kept behind a snapshot for followers that lag (SwarmKit's default).
const LOG_ENTRIES_FOR_SLOW_FOLLOWERS: u64 = 500;

/// Settings of a new cluster.
#[derive(Clone, Debug)]
pub struct ClusterSeed {
    /// The O of every certificate of the cluster.
    pub cluster_id: ClusterId,
    /// The authority, with its key and join tokens.
    pub root_ca: RootCa,
    /// The unlock key, when managers are locked from the start.
    pub unlock_key: Option<bytes::Bytes>,
    /// Pools from which networks without a subnet are allocated; empty for SwarmKit's default.
    pub default_address_pool: Vec<String>,
    /// Prefix length of a network allocated from the pools. 0 selects SwarmKit's default, and a
    /// larger subnet for the ingress network.
    pub subnet_size: u32,
    /// UDP port of the traffic between nodes in networks that span them.
    pub data_path_port: u32,
    /// Whether that traffic is encrypted by default.
    pub encrypts_networks: bool,
    /// The routes and the MTU of the first machine.
    pub machine: MachineRoutes,
    /// The lifetime of node certificates.
    pub node_cert_expiry: Duration,
    /// The interval between a worker's heartbeats.
    pub heartbeat_period: Duration,
    /// Log entries between two snapshots.
    pub snapshot_interval: u64,
    /// Whether the raft group uses SwarmKit's timing.
    pub swarmkit_compatible: bool,
}

fn duration(value: Duration) -> Option<prost_types::Duration> {
    prost_types::Duration::try_from(value).ok()
}

fn named(name: &str, labels: &[(&str, &str)]) -> Option<Annotations> {
    let labels: BTreeMap<_, _> =
        labels.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    Some(Annotations { name: name.to_owned(), labels, ..Default::default() })
}

/// Builds the cluster object of a new cluster.
pub fn cluster(seed: &ClusterSeed) -> Cluster {
    let cleanup = ImageCleanup::ON.to_string();
    let mut labels = vec![(image_cleanup::LABEL, cleanup.as_str())];
    labels.extend((!seed.swarmkit_compatible).then_some((TIMING_LABEL, TIMING_FAST)));
    labels.extend(seed.encrypts_networks.then_some((encryption::LABEL, "true")));
    let unlock_keys = seed.unlock_key.iter().map(|key| EncryptionKey {
        subsystem: cluster::UNLOCK_KEY_SUBSYSTEM.into(),
        key: key.clone(),
        ..Default::default()
    });

    Cluster {
        id: seed.cluster_id.to_string(),
        spec: Some(ClusterSpec {
            annotations: named(cluster::NAME, &labels),
            orchestration: Some(OrchestrationConfig {
                task_history_retention_limit: cluster::DEFAULT_TASK_HISTORY,
            }),
            raft: Some(RaftConfig {
                snapshot_interval: seed.snapshot_interval,
                keep_old_snapshots: 0,
                log_entries_for_slow_followers: LOG_ENTRIES_FOR_SLOW_FOLLOWERS,
                heartbeat_tick: 1,
                election_tick: 10,
            }),
            dispatcher: Some(DispatcherConfig {
                heartbeat_period: duration(seed.heartbeat_period),
            }),
            ca_config: Some(CaConfig {
                node_cert_expiry: duration(seed.node_cert_expiry),
                ..Default::default()
            }),
            task_defaults: Some(TaskDefaults::default()),
            encryption_config: Some(EncryptionConfig {
                auto_lock_managers: seed.unlock_key.is_some(),
            }),
            ..Default::default()
        }),
        root_ca: Some(seed.root_ca.clone()),
        unlock_keys: unlock_keys.collect(),
        default_address_pool: seed.default_address_pool.clone(),
        subnet_size: seed.subnet_size,
        vxlanudp_port: seed.data_path_port,
        ..Default::default()
    }
}

/// Builds the node object of the manager that creates the cluster. Its role stays worker until the
/// role manager has seen it, as in SwarmKit.
pub fn founder(
    node_id: NodeId,
    availability: node_spec::Availability,
    data_path_port: u32,
) -> Node {
    Node {
        id: node_id.to_string(),
        spec: Some(NodeSpec {
            annotations: Some(Annotations::default()),
            desired_role: NodeRole::Manager.into(),
            membership: node_spec::Membership::Accepted.into(),
            availability: availability.into(),
        }),
        certificate: Some(Certificate {
            role: NodeRole::Manager.into(),
            cn: node_id.to_string(),
            status: Some(IssuanceStatus {
                state: issuance_status::State::Issued.into(),
                ..Default::default()
            }),
            ..Default::default()
        }),
        vxlanudp_port: data_path_port,
        ..Default::default()
    }
}

/// Builds the ingress network, which routes published ports. Every node needs an address in it, so
/// it is larger than others, unless the operator chose a size for all networks.
pub fn ingress(seed: &ClusterSeed, rng: &mut impl Rng) -> Network {
    let pools = DefaultPools::parse(&seed.default_address_pool, seed.subnet_size).ok();
    // The allocator does not know the machine yet, so the subnet and the MTU are in the spec.
    let subnet = pools.and_then(|pools| {
        let routes = Routes::new(&pools, machine_routes::destinations(&seed.machine));
        let large = pools.ingress_subnet(&routes).filter(|_| seed.subnet_size == 0);
        let usual = pools.first_block(Routes::default());
        large.or_else(|| pools.first_block(routes).filter(|block| Some(*block) != usual))
    });
    let config = subnet.filter(|subnet| subnet.addr().is_ipv4()).map(|subnet| IpamConfig {
        family: AddressFamily::Ipv4.into(),
        subnet: subnet.to_string(),
        ..Default::default()
    });
    let configs = config.into_iter().collect();
    let mut spec = NetworkSpec {
        annotations: named("ingress", &[]),
        driver_config: Some(Driver::default()),
        ipam: Some(IpamOptions { driver: Some(Driver::default()), configs }),
        ingress: true,
        ..Default::default()
    };
    if let Some(mtu) = machine_routes::mtu(std::slice::from_ref(&seed.machine)) {
        let options = [(MTU_OPTION.to_owned(), mtu.to_string())].into();
        spec.driver_config = Some(Driver { name: "overlay".to_owned(), options });
    }
    if seed.encrypts_networks {
        encryption::encrypt(&mut spec);
    }
    Network { id: NetworkId::random(rng).to_string(), spec: Some(spec), ..Default::default() }
}

/// Builds the networks that every engine on Linux has.
pub fn predefined_networks(rng: &mut impl Rng) -> Vec<Network> {
    ["bridge", "host"]
        .map(|name| Network {
            id: NetworkId::random(rng).to_string(),
            spec: Some(NetworkSpec {
                annotations: named(name, &[(PREDEFINED_LABEL, "true")]),
                driver_config: Some(Driver { name: name.into(), ..Default::default() }),
                ..Default::default()
            }),
            ..Default::default()
        })
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seed() -> ClusterSeed {
        ClusterSeed {
            cluster_id: ClusterId::random(&mut rand::rng()),
            root_ca: RootCa::default(),
            unlock_key: None,
            default_address_pool: Vec::new(),
            subnet_size: 0,
            data_path_port: cluster::DEFAULT_DATA_PATH_PORT,
            encrypts_networks: false,
            machine: MachineRoutes::default(),
            node_cert_expiry: NODE_CERT_EXPIRY,
            heartbeat_period: cluster::DEFAULT_HEARTBEAT_PERIOD,
            snapshot_interval: SNAPSHOT_INTERVAL,
            swarmkit_compatible: false,
        }
    }

    #[test]
    fn a_new_cluster_has_the_fast_timing_label_unless_swarmkit_compatible() {
        let label = |seed: &ClusterSeed| {
            let annotations = cluster(seed).spec.unwrap().annotations.unwrap();
            annotations.labels.get(TIMING_LABEL).cloned()
        };
        assert_eq!(label(&seed()).as_deref(), Some(TIMING_FAST));
        assert_eq!(label(&ClusterSeed { swarmkit_compatible: true, ..seed() }), None);
    }

    #[test]
    fn a_cluster_with_an_unlock_key_is_locked() {
        let locked = cluster(&ClusterSeed { unlock_key: Some("key".into()), ..seed() });
        assert!(locked.spec.unwrap().encryption_config.unwrap().auto_lock_managers);
        assert_eq!(locked.unlock_keys[0].subsystem, cluster::UNLOCK_KEY_SUBSYSTEM);
        assert!(cluster(&seed()).unlock_keys.is_empty());
    }

    #[test]
    fn the_ingress_network_is_large_unless_a_size_was_chosen() {
        let subnets = |pools: &[&str], subnet_size| {
            let default_address_pool = pools.iter().map(|&pool| pool.to_owned()).collect();
            let seed = ClusterSeed { default_address_pool, subnet_size, ..seed() };
            let spec = ingress(&seed, &mut rand::rng()).spec.unwrap();
            let configs = spec.ipam.unwrap().configs;
            configs.into_iter().map(|config| config.subnet).collect::<Vec<_>>()
        };
        assert_eq!(subnets(&[], 0), ["10.255.0.0/16"]);
        assert_eq!(subnets(&["10.64.0.0/10"], 0), ["10.127.192.0/18"]);
        assert_eq!(subnets(&["10.20.0.0/16"], 0), [""; 0]);
        assert_eq!(subnets(&[], 24), [""; 0]);
    }

    #[test]
    fn the_first_node_is_accepted_with_the_desired_role_manager() {
        let node = founder(NodeId::random(&mut rand::rng()), node_spec::Availability::Drain, 4790);
        assert_eq!(node.vxlanudp_port, 4790);
        let spec = node.spec.unwrap();
        assert_eq!(spec.desired_role(), NodeRole::Manager);
        assert_eq!(spec.availability(), node_spec::Availability::Drain);
        assert_eq!(node.role, i32::from(NodeRole::Worker));
    }
}
