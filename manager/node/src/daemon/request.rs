//! The requests that change the daemon's state.

use std::{net::IpAddr, sync::Arc};

use skep_ca::UnlockKey;
use skep_proto::swarmkit::node_spec;
use tokio::sync::oneshot;

use super::{DaemonError, ListenAddr};
use crate::{
    config::Address,
    node::{NewClusterOptions, Node, RestorePlan},
};

/// Options of `swarm init`.
#[derive(Clone, Debug, Default)]
pub struct InitOptions {
    /// Overrides the configured advertise address.
    pub advertise: Option<Address>,
    /// Whether the operator has named an interface, and not its address.
    pub advertises_interface: bool,
    /// Drop all other managers from the cluster.
    pub force_new_cluster: bool,
    /// Overrides the configured availability.
    pub availability: Option<node_spec::Availability>,
    /// Address or interface of the paired engine for overlay traffic.
    pub data_path_addr: String,
    /// Where the daemon and its engine listen.
    pub listen: ListenAddr,
    /// Settings of the new cluster.
    pub cluster: NewClusterOptions,
}

/// Options of `swarm join`.
#[derive(Clone, Debug, Default)]
pub struct JoinOptions {
    /// `host:port` of managers, tried in order.
    pub remotes: Vec<String>,
    /// The join token.
    pub token: String,
    /// Address or interface of the paired engine for overlay traffic.
    pub data_path_addr: String,
    /// Where the daemon and its engine listen.
    pub listen: ListenAddr,
    /// Overrides the configured advertise address.
    pub advertise: Option<Address>,
    /// Overrides the configured availability.
    pub availability: Option<node_spec::Availability>,
}

/// Options of `backup restore`.
pub struct RestoreRequest {
    /// Overrides the configured advertise address.
    pub advertise: Option<Address>,
    /// Overrides the configured availability.
    pub availability: Option<node_spec::Availability>,
    /// The backup to restore, and the options for it.
    pub plan: RestorePlan,
}

/// Options of `swarm set-address`.
#[derive(Clone, Debug, Default)]
pub struct SetAddressOptions {
    /// The address to advertise from now on.
    pub advertise: Option<IpAddr>,
    /// Whether the operator has named an interface, and not its address.
    pub advertises_interface: bool,
    /// `host:port` of managers that a worker is to try.
    pub remotes: Vec<String>,
}

pub(super) type Reply<T> = oneshot::Sender<Result<T, DaemonError>>;

pub(super) enum Request {
    Init(Box<InitOptions>, Reply<Arc<Node>>),
    Join(Box<JoinOptions>, Reply<Arc<Node>>),
    Restore(Box<RestoreRequest>, ListenAddr, Reply<Arc<Node>>),
    SetAddress { options: SetAddressOptions, engine_ip: Option<IpAddr>, reply: Reply<Arc<Node>> },
    Leave { force: bool, reply: Reply<()> },
    Unlock(UnlockKey, Reply<()>),
}
