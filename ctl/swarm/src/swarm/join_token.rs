//! `skep swarm join-token`.

use clap::ValueEnum;
use skep_ctl_base::{errors::Failure, session::Session};
use skep_ctl_operations::cluster::update_cluster;
use skep_proto::{
    skep::{GetKeysRequest, GetStatusRequest},
    swarmkit::{JoinTokens, KeyRotation},
};

/// Print the join command, and rotate the token
#[derive(Debug, clap::Args)]
pub struct JoinToken {
    /// Generate a new token and invalidate the old one
    #[arg(long)]
    rotate: bool,
    /// Show the token only
    #[arg(short, long)]
    quiet: bool,
    /// Role of the node that joins
    #[arg(ignore_case = true)]
    role: Role,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Role {
    /// Run tasks
    Worker,
    /// Manage the swarm
    Manager,
}

impl JoinToken {
    /// Prints the token, and the command that uses it.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Session { connection, output } = &mut session;
        let (word, rotation) = match self.role {
            Role::Worker => {
                ("worker", KeyRotation { worker_join_token: true, ..KeyRotation::default() })
            }
            Role::Manager => {
                ("manager", KeyRotation { manager_join_token: true, ..KeyRotation::default() })
            }
        };
        let doing = "read the join tokens";
        // The audit log has both calls.
        let tokens = if self.rotate {
            let cluster = update_cluster(connection, rotation, |_| {}).await?;
            let missing = Failure::Incomplete { doing: doing.into(), missing: "join tokens" };
            cluster.root_ca.and_then(|ca| ca.join_tokens).ok_or(missing)?
        } else {
            let keys = connection.daemon().get_keys(connection.request(GetKeysRequest {})).await;
            let keys = keys.map_err(Failure::call(doing))?.into_inner();
            JoinTokens { worker: keys.worker_join_token, manager: keys.manager_join_token }
        };
        let token = if self.role == Role::Worker { tokens.worker } else { tokens.manager };
        if self.quiet {
            return output.line(token);
        }
        if self.rotate {
            output.line(format!("Successfully rotated {word} join token.\n"))?;
        }
        let status = connection.daemon().get_status(connection.request(GetStatusRequest {})).await;
        let addr = status
            .map_err(Failure::call("read the state of the daemon"))?
            .into_inner()
            .advertise_addr;
        output.line(format!("To add a {word} to this swarm, run the following command:\n"))?;
        output.line(format!("    skep swarm join --token {token} {addr}\n"))?;
        if self.role == Role::Worker {
            output.line("or, on the machine of a Docker Engine:\n")?;
            output.line(format!("    docker swarm join --token {token} {addr}\n"))?;
        }
        Ok(())
    }
}
