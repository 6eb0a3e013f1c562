//! `skep swarm init`.

use std::time::Duration;

use skep_ctl_base::{
    connect::Connection, errors::Failure, input::wire_duration, output::Output, session::Session,
};
use skep_input::trimmed;
use skep_proto::skep::{GetStatusResponse, InitRequest, InitResponse};
use zeroize::Zeroizing;

use super::{Availability, membership, unlock_key};
use crate::machines::InitOverSsh;

/// Initialize a swarm
///
/// With an ssh:// address, first examines that machine and installs Skep there. It then becomes the
/// current context. After an interruption, run the command again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep swarm init ssh://root@192.0.2.1 --release target/packages
  skep swarm init --advertise-addr 192.168.1.10
  skep swarm init --autolock --default-addr-pool 10.20.0.0/16")]
pub struct Init {
    /// Advertised address, HOST or HOST:PORT [default: that of the daemon]
    #[arg(long, value_name = "ADDR")]
    advertise_addr: Option<String>,
    /// Address or interface that this node listens on, with an optional port [default: that of the
    /// daemon]
    #[arg(long, value_name = "ADDR")]
    listen_addr: Option<String>,
    /// Require an unlock key to restart managers
    #[arg(long)]
    autolock: bool,
    /// Availability of this node [default: active with a Docker Engine, else that of the daemon]
    #[arg(long, ignore_case = true)]
    availability: Option<Availability>,
    /// Validity period of node certificates [default: 2160h]
    #[arg(long, help_heading = "Swarm settings", value_name = "DURATION", value_parser = skep_input::duration::duration)]
    cert_expiry: Option<Duration>,
    /// Address or interface of the Docker Engine for overlay traffic [default: the advertised
    /// address]
    #[arg(long, help_heading = "Networks", value_name = "ADDR")]
    data_path_addr: Option<String>,
    /// UDP port of VXLAN traffic between nodes [default: 4789]
    #[arg(long, help_heading = "Networks", value_name = "PORT")]
    data_path_port: Option<u32>,
    /// Address pools for the subnets of networks [default: 10.0.0.0/8, or another if the machine
    /// has a route to all of that]
    #[arg(long, help_heading = "Networks", value_name = "CIDR", value_delimiter = ',', value_parser = trimmed)]
    default_addr_pool: Vec<String>,
    /// Mask length of subnets from the pools [default: 24]
    #[arg(long, help_heading = "Networks", value_name = "BITS")]
    default_addr_pool_mask_length: Option<u32>,
    /// Heartbeat interval of nodes [default: 5s]
    #[arg(long, help_heading = "Swarm settings", value_name = "DURATION", value_parser = skep_input::duration::duration)]
    dispatcher_heartbeat: Option<Duration>,
    /// Recover from a lost quorum: keep the state and remove all other managers
    #[arg(long, help_heading = "Disaster recovery")]
    force_new_cluster: bool,
    /// Minimum number of log entries between snapshots [default: 10000]
    #[arg(long, help_heading = "Swarm settings", value_name = "ENTRIES")]
    snapshot_interval: Option<u64>,
    /// Allow stock SwarmKit managers as members, with slower failover
    #[arg(long, help_heading = "Swarm settings")]
    swarmkit_compatible_raft: bool,
    #[command(flatten)]
    over_ssh: InitOverSsh,
}

impl Init {
    /// Returns whether the command names another machine.
    pub fn is_over_ssh(&self) -> bool {
        self.over_ssh.machine.is_some()
    }

    /// Sets the machine up that the command names. No token is printed, since `node add` needs
    /// none.
    pub async fn run_over_ssh(self, timeout: Duration) -> Result<(), Failure> {
        let initialize = async |daemon: &Connection, is_new: bool| {
            if is_new {
                self.initialize(daemon).await?;
            }
            // A repeat prints the key too, because the first run may have lost its connection.
            let key =
                if self.autolock { unlock_key::current(daemon).await? } else { return Ok(()) };
            if key.is_empty() {
                return Err(Failure::Invalid(
                    "the swarm exists, and is not locked; run 'skep swarm update --autolock' on it"
                        .into(),
                ));
            }
            unlock_key::print_instructions(&mut Output::stdout(), &key)
        };
        self.over_ssh.run(timeout, initialize).await
    }

    /// Initializes the swarm and prints how to join it.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Session { connection, output } = &mut session;
        let (reply, status) = self.initialize(connection).await?;
        let unlock_key = Zeroizing::new(reply.unlock_key);

        output.line(format!(
            "Swarm initialized: current node ({}) is now a manager.\n\n\
             To add a worker, run one of these commands on its machine, for skepd or for a Docker Engine:\n\n    \
             skep swarm join --token {token} {addr}\n    \
             docker swarm join --token {token} {addr}\n\n\
             To add a manager, run 'skep swarm join-token manager' and follow the instructions.",
            skep_client::machines::own_id(&status),
            token = reply.worker_join_token,
            addr = status.advertise_addr,
        ))?;
        if !unlock_key.is_empty() {
            output.line("")?;
            unlock_key::print_instructions(output, &unlock_key)?;
        }
        Ok(())
    }

    /// Initializes the swarm, and prints the warnings about this node.
    async fn initialize(
        &self,
        connection: &Connection,
    ) -> Result<(InitResponse, GetStatusResponse), Failure> {
        let has_data_path_addr = self.data_path_addr.is_some();
        let mut request = InitRequest {
            advertise_addr: self.advertise_addr.clone().unwrap_or_default(),
            listen_addr: self.listen_addr.clone().unwrap_or_default(),
            force_new_cluster: self.force_new_cluster,
            autolock: self.autolock,
            data_path_addr: self.data_path_addr.clone().unwrap_or_default(),
            availability: self.availability.map(|a| a.word().to_owned()).unwrap_or_default(),
            default_address_pool: self.default_addr_pool.clone(),
            subnet_size: self.default_addr_pool_mask_length.unwrap_or_default(),
            data_path_port: self.data_path_port.unwrap_or_default(),
            node_cert_expiry: self.cert_expiry.map(wire_duration),
            heartbeat_period: self.dispatcher_heartbeat.map(wire_duration),
            swarmkit_compatible_raft: self.swarmkit_compatible_raft,
            snapshot_interval: self.snapshot_interval.unwrap_or_default(),
        };
        if request.force_new_cluster {
            // The other options have caused a warning, and must not hold up a recovery.
            request = InitRequest {
                advertise_addr: request.advertise_addr,
                listen_addr: request.listen_addr,
                force_new_cluster: true,
                ..InitRequest::default()
            };
        }
        let reply = connection.daemon().init(membership::request(connection, request)).await;
        let reply = reply.map_err(Failure::call("initialize the swarm"))?.into_inner();

        let status = connection.status().await?;
        membership::warn_about_engine(&status);
        membership::warn_about_addresses(&status, has_data_path_addr);
        Ok((reply, status))
    }
}
