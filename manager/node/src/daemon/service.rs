//! `skep.v1.Daemon`: translates requests into options, and errors into codes.

use std::time::Duration;

use skep_ca::UnlockKey;
use skep_proto::{
    prost_types,
    skep::{
        GetKeysRequest, GetKeysResponse, GetStatusRequest, GetStatusResponse, InitRequest,
        InitResponse, JoinRequest, JoinResponse, LeaveRequest, LeaveResponse,
        PrepareShutdownRequest, PrepareShutdownResponse, SetAddressRequest, SetAddressResponse,
        UnlockRequest, UnlockResponse, daemon_server,
    },
    swarmkit::node_spec,
};
use tonic::{Request, Response, Status};

use super::{
    Daemon, DaemonError, InitOptions, JoinOptions, ListenAddr, SetAddressOptions, State, recovery,
};
use crate::{
    config::{Address, advertised, manager_addr, names_interface},
    node::NewClusterOptions,
};

/// The maximum number of managers that a join may name. More would be a mistake.
const JOIN_REMOTES_MAX: usize = 64;

impl From<DaemonError> for Status {
    fn from(error: DaemonError) -> Status {
        let text = error.to_string();
        match error {
            DaemonError::AlreadyInSwarm
            | DaemonError::EngineInSwarm
            | DaemonError::EngineNotMoved(_)
            | DaemonError::NotInSwarm
            | DaemonError::Locked
            | DaemonError::NotLocked
            | DaemonError::LeaveManager { .. } => Status::failed_precondition(text),
            DaemonError::InvalidUnlockKey | DaemonError::InvalidArgument(_) => {
                Status::invalid_argument(text)
            }
            DaemonError::Node(error) => error.into(),
            DaemonError::Unavailable => Status::unavailable(text),
        }
    }
}

/// Serves `skep.v1.Daemon`.
pub struct DaemonService {
    daemon: Daemon,
}

impl DaemonService {
    /// Creates the service of a daemon.
    pub fn new(daemon: Daemon) -> DaemonService {
        DaemonService { daemon }
    }
}

/// Parses the availability in a request. Returns `None` for an empty text.
pub fn availability(text: &str) -> Result<Option<node_spec::Availability>, Status> {
    match text {
        "" => Ok(None),
        "active" => Ok(Some(node_spec::Availability::Active)),
        "pause" => Ok(Some(node_spec::Availability::Pause)),
        "drain" => Ok(Some(node_spec::Availability::Drain)),
        _ => Err(Status::invalid_argument(format!(
            "availability {text:?} is not known: use active, pause or drain"
        ))),
    }
}

/// Parses the advertised address in a request. Returns `None` for an empty text.
pub fn advertise(text: &str) -> Result<Option<Address>, Status> {
    if text.is_empty() {
        return Ok(None);
    }
    let addr = advertised(text);
    addr.map(Some).map_err(|error| Status::invalid_argument(format!("{error}: {text:?}")))
}

fn remotes(addrs: &[String]) -> Result<Vec<String>, Status> {
    let manager = |addr: &String| {
        manager_addr(addr)
            .map_err(|error| Status::invalid_argument(format!("manager address {addr:?}: {error}")))
    };
    addrs.iter().map(manager).collect()
}

fn duration(name: &str, value: Option<prost_types::Duration>) -> Result<Option<Duration>, Status> {
    let Some(value) = value else { return Ok(None) };
    match Duration::try_from(value) {
        Ok(duration) if duration.is_zero() => Ok(None),
        Ok(duration) => Ok(Some(duration)),
        Err(_) => Err(Status::invalid_argument(format!("{name} must not be negative"))),
    }
}

#[tonic::async_trait]
impl daemon_server::Daemon for DaemonService {
    async fn get_status(
        &self,
        _: Request<GetStatusRequest>,
    ) -> Result<Response<GetStatusResponse>, Status> {
        Ok(Response::new(self.daemon.status()))
    }

    async fn init(&self, request: Request<InitRequest>) -> Result<Response<InitResponse>, Status> {
        let request = request.into_inner();
        if request.force_new_cluster
            && let State::Active(node) = self.daemon.state()
            && let Some(cluster) = node.manager().and_then(|manager| manager.cluster())
        {
            recovery::check_options(&request, &cluster)?;
        }

        let defaults = NewClusterOptions::default();
        let cluster = NewClusterOptions {
            autolock: request.autolock,
            default_address_pool: request.default_address_pool,
            subnet_size: request.subnet_size,
            data_path_port: request.data_path_port,
            data_path_ip: None,
            node_cert_expiry: duration("node_cert_expiry", request.node_cert_expiry)?
                .unwrap_or(defaults.node_cert_expiry),
            heartbeat_period: duration("heartbeat_period", request.heartbeat_period)?
                .unwrap_or(defaults.heartbeat_period),
            swarmkit_compatible: request.swarmkit_compatible_raft,
            snapshot_interval: match request.snapshot_interval {
                0 => defaults.snapshot_interval,
                entries => entries,
            },
        };
        let options = InitOptions {
            advertise: advertise(&request.advertise_addr)?,
            advertises_interface: names_interface(&request.advertise_addr),
            force_new_cluster: request.force_new_cluster,
            availability: availability(&request.availability)?,
            data_path_addr: request.data_path_addr,
            listen: ListenAddr::parse(&request.listen_addr).map_err(DaemonError::from)?,
            cluster,
        };

        let node = self.daemon.init(options).await?;
        let keys = node.keys().await?;
        Ok(Response::new(InitResponse {
            node_id: node.identity().node_id.to_string(),
            cluster_id: node.identity().cluster_id.to_string(),
            worker_join_token: keys.worker_join_token,
            manager_join_token: keys.manager_join_token,
            unlock_key: keys.unlock_key,
        }))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let request = request.into_inner();
        if request.remote_addrs.is_empty() || request.remote_addrs.len() > JOIN_REMOTES_MAX {
            return Err(Status::invalid_argument(format!(
                "a join needs the addresses of 1 to {JOIN_REMOTES_MAX} managers"
            )));
        }
        let options = JoinOptions {
            remotes: remotes(&request.remote_addrs)?,
            token: request.token,
            advertise: advertise(&request.advertise_addr)?,
            availability: availability(&request.availability)?,
            data_path_addr: request.data_path_addr,
            listen: ListenAddr::parse(&request.listen_addr).map_err(DaemonError::from)?,
        };
        let node = self.daemon.join(options).await?;
        let identity = node.identity();
        Ok(Response::new(JoinResponse {
            node_id: identity.node_id.to_string(),
            cluster_id: identity.cluster_id.to_string(),
            role: identity.role.organizational_unit().into(),
        }))
    }

    async fn set_address(
        &self,
        request: Request<SetAddressRequest>,
    ) -> Result<Response<SetAddressResponse>, Status> {
        let SetAddressRequest { advertise_addr, remote_addrs } = request.into_inner();
        if advertise_addr.is_empty() && remote_addrs.is_empty() {
            return Err(Status::invalid_argument("name the address of this node or of a manager"));
        }
        if remote_addrs.len() > JOIN_REMOTES_MAX {
            let text = format!("name at most {JOIN_REMOTES_MAX} managers");
            return Err(Status::invalid_argument(text));
        }
        let ip = |addr: Address| {
            addr.host.parse().ok().filter(|_| addr.port.is_none()).ok_or_else(|| {
                Status::invalid_argument(format!(
                    "{advertise_addr:?}: name an IP address or a network interface, without a port"
                ))
            })
        };
        let options = SetAddressOptions {
            advertise: advertise(&advertise_addr)?.map(ip).transpose()?,
            advertises_interface: names_interface(&advertise_addr),
            remotes: remotes(&remote_addrs)?,
        };
        self.daemon.set_address(options).await?;
        Ok(Response::new(SetAddressResponse {}))
    }

    async fn prepare_shutdown(
        &self,
        request: Request<PrepareShutdownRequest>,
    ) -> Result<Response<PrepareShutdownResponse>, Status> {
        Ok(Response::new(self.daemon.prepare_shutdown(request.into_inner()).await))
    }

    async fn leave(
        &self,
        request: Request<LeaveRequest>,
    ) -> Result<Response<LeaveResponse>, Status> {
        self.daemon.leave(request.into_inner().force).await?;
        Ok(Response::new(LeaveResponse {}))
    }

    async fn unlock(
        &self,
        request: Request<UnlockRequest>,
    ) -> Result<Response<UnlockResponse>, Status> {
        let key: UnlockKey = request
            .into_inner()
            .unlock_key
            .trim()
            .parse()
            .map_err(|_| Status::from(DaemonError::InvalidUnlockKey))?;
        self.daemon.unlock(key).await?;
        Ok(Response::new(UnlockResponse {}))
    }

    async fn get_keys(
        &self,
        _: Request<GetKeysRequest>,
    ) -> Result<Response<GetKeysResponse>, Status> {
        match self.daemon.state() {
            State::Active(node) => Ok(Response::new(node.keys().await?)),
            State::Locked => Err(DaemonError::Locked.into()),
            _ => Err(DaemonError::NotInSwarm.into()),
        }
    }
}
