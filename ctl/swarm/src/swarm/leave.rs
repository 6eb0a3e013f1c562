//! `skep swarm leave`.

use skep_ctl_base::{errors::Failure, session::Session};
use skep_proto::skep::LeaveRequest;

use super::membership;

/// Leave the swarm
#[derive(Debug, clap::Args)]
pub struct Leave {
    /// Leave even if the quorum or the whole swarm is lost
    #[arg(short, long)]
    force: bool,
}

impl Leave {
    /// Leaves.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let connection = &session.connection;
        let request = membership::request(connection, LeaveRequest { force: self.force });
        let reply = connection.daemon().leave(request).await;
        reply.map_err(Failure::call("leave the swarm"))?;
        // A user has no access any more.
        if let Ok(status) = connection.status().await {
            membership::warn_about_engine(&status);
        }
        session.output.line("Node left the swarm.")
    }
}
