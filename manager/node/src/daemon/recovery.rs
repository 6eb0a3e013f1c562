//! The options that `swarm init --force-new-cluster` cannot apply, because the swarm exists.

use skep_proto::{skep::InitRequest, swarmkit::Cluster};
use tonic::Status;

/// Refuses options that differ from what the swarm has. The original command line still works.
pub fn check_options(request: &InitRequest, cluster: &Cluster) -> Result<(), Status> {
    let spec = cluster.spec.clone().unwrap_or_default();
    let is_locked = spec.encryption_config.unwrap_or_default().auto_lock_managers;
    let expiry = spec.ca_config.and_then(|config| config.node_cert_expiry);
    let heartbeat = spec.dispatcher.and_then(|config| config.heartbeat_period);
    let snapshots = spec.raft.unwrap_or_default().snapshot_interval;
    let pools = &cluster.default_address_pool;
    let options = [
        ("--autolock", differs(&request.autolock, &is_locked)),
        ("--availability", !matches!(request.availability.as_str(), "" | "active")),
        ("--cert-expiry", differs(&request.node_cert_expiry, &expiry)),
        ("--data-path-port", differs(&request.data_path_port, &cluster.vxlanudp_port)),
        ("--default-addr-pool", differs(&request.default_address_pool, pools)),
        ("--default-addr-pool-mask-length", differs(&request.subnet_size, &cluster.subnet_size)),
        ("--dispatcher-heartbeat", differs(&request.heartbeat_period, &heartbeat)),
        ("--snapshot-interval", differs(&request.snapshot_interval, &snapshots)),
    ];
    let refused: Vec<&str> =
        options.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect();
    if refused.is_empty() {
        return Ok(());
    }
    Err(Status::invalid_argument(format!(
        "--force-new-cluster keeps the settings of the swarm and the node; leave out {}",
        refused.join(", ")
    )))
}

fn differs<T: Default + PartialEq>(given: &T, stored: &T) -> bool {
    *given != T::default() && given != stored
}
