//! `skep swarm join-token`.

use clap::ValueEnum;
use skep_ctl_base::{errors::Failure, session::Session};
use skep_ctl_operations::cluster::{cluster, update_cluster};
use skep_proto::{
    skep::{GetKeysRequest, GetStatusRequest},
    swarmkit::KeyRotation,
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
        // The reply to the rotation holds the new token; this manager's own copy may lag behind the
        // leader's.
        let cluster = if self.rotate {
            update_cluster(connection, rotation, |_| {}).await?
        } else {
            cluster(connection).await?
        };
        let tokens = cluster.root_ca.and_then(|ca| ca.join_tokens);
        let missing =
            || Failure::Incomplete { doing: "read the join tokens".into(), missing: "join tokens" };
        let Some(tokens) = tokens else {
            // Other users than administrators get the cluster without them. This call says so.
            let keys = connection.daemon().get_keys(connection.request(GetKeysRequest {})).await;
            return Err(keys.err().map_or_else(missing, Failure::call("read the join tokens")));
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
