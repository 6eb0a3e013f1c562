//! `skep swarm leave`.

use skep_ctl_base::{errors::Failure, session::Session};
use skep_proto::skep::LeaveRequest;

use super::membership;

/// A fault of the engine, moby#45144.
const LOST_NAMES: &str = "if this machine has containers on bridge networks, they cannot resolve \
    each other's names until they restart; for a Compose project, run 'docker compose restart'";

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
        let before = connection.status().await;
        let has_engine = before.is_ok_and(|status| !status.engine_node_id.is_empty());
        let request = membership::request(connection, LeaveRequest { force: self.force });
        let reply = connection.daemon().leave(request).await;
        reply.map_err(Failure::call("leave the swarm"))?;
        // A user has no access any more.
        if let Ok(status) = connection.status().await {
            membership::warn_about_engine(&status);
        }
        if has_engine {
            eprintln!("Warning: {LOST_NAMES}");
        }
        session.output.line("Node left the swarm.")
    }
}
