//! `skep swarm set-address`.

use std::time::Duration;

use skep_ctl_base::{errors::Failure, session::Session};
use skep_proto::skep::SetAddressRequest;

/// The daemon may first wait two minutes for its former listen address. Then its node and Docker
/// restart.
const TIMEOUT_MIN: Duration = Duration::from_secs(300);

/// Change the address of this machine in the swarm
///
/// The node keeps its ID, its volumes and its pins. Docker and its containers restart if Docker has
/// a former address.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep swarm set-address 192.168.1.23
  skep swarm set-address --manager 192.168.1.23")]
#[group(required = true, multiple = true)]
pub struct SetAddress {
    /// IP address or network interface to advertise
    #[arg(value_name = "ADDR")]
    advertise_addr: Option<String>,
    /// On a worker: the new address of a manager; can be repeated
    #[arg(long, value_name = "HOST[:PORT]")]
    manager: Vec<String>,
}

impl SetAddress {
    /// Changes the addresses, and fails unless the engine has followed.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let connection = &session.connection;
        let request = SetAddressRequest {
            advertise_addr: self.advertise_addr.unwrap_or_default(),
            remote_addrs: self.manager,
        };
        let request = connection.request_within(request, connection.timeout().max(TIMEOUT_MIN));
        let reply = connection.daemon().set_address(request).await;
        reply.map_err(Failure::call("change the address"))?;
        session.output.line("Address changed. This node is connected to the swarm.")
    }
}
