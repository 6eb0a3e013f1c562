//! `skep swarm join`.

use skep_ctl_base::{errors::Failure, input, session::Session};
use skep_proto::skep::JoinRequest;

use super::{Availability, membership};

/// Join a swarm as a worker or a manager
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep swarm join --token - 192.168.1.10:2377")]
pub struct Join {
    /// Join token, which determines the role; '-' reads it from standard input
    #[arg(long, env = "SKEP_JOIN_TOKEN", hide_env_values = true)]
    token: String,
    /// Advertised address, HOST or HOST:PORT [default: that of the daemon]
    #[arg(long, value_name = "ADDR")]
    advertise_addr: Option<String>,
    /// Address or interface that this node listens on, with an optional port [default: that of the
    /// daemon]
    #[arg(long, value_name = "ADDR")]
    listen_addr: Option<String>,
    /// Availability of this node [default: active with a Docker Engine, else that of the daemon]
    #[arg(long, ignore_case = true)]
    availability: Option<Availability>,
    /// Address or interface of the Docker Engine for overlay traffic [default: the advertised
    /// address]
    #[arg(long, value_name = "ADDR")]
    data_path_addr: Option<String>,
    /// Addresses of managers, tried in order
    #[arg(required = true, value_name = "HOST[:PORT]")]
    remote: Vec<String>,
}

impl Join {
    /// Joins and prints as what.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let connection = &session.connection;
        let token = match self.token.as_str() {
            "-" => input::key("Enter join token: ", skep_input::JOIN_TOKEN_PREFIX)?.to_string(),
            // A variable that was filled from a file may hold more than the token.
            token => skep_input::find_key(token, skep_input::JOIN_TOKEN_PREFIX)
                .unwrap_or_default()
                .to_owned(),
        };
        let has_data_path_addr = self.data_path_addr.is_some();
        let request = JoinRequest {
            remote_addrs: self.remote,
            token,
            advertise_addr: self.advertise_addr.unwrap_or_default(),
            listen_addr: self.listen_addr.unwrap_or_default(),
            data_path_addr: self.data_path_addr.unwrap_or_default(),
            availability: self.availability.map(|a| a.word().to_owned()).unwrap_or_default(),
        };
        let reply = connection.daemon().join(membership::request(connection, request)).await;
        let reply = reply.map_err(Failure::call("join the swarm"))?.into_inner();
        let status = connection.status().await?;
        membership::warn_about_engine(&status);
        membership::warn_about_addresses(&status, has_data_path_addr);
        let role = reply.role.strip_prefix("swarm-").unwrap_or(&reply.role);
        session.output.line(format!("This node joined a swarm as a {role}."))
    }
}
