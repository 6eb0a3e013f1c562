//! `skep volume accept`.

use skep_ctl_base::{errors::Failure, session::Session};
use skep_proto::skep::AcceptVolumeRequest;

use super::{NodeOption, pin::print, slow_request};

/// Let waiting tasks start on a pinned volume as it is now
///
/// Tasks wait if their volume is missing, is an old copy, or has other files than before. This
/// command declares what the node has to be the right data. It changes no file.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  skep volume accept shop_db\n  skep volume accept --empty shop_db"
)]
pub struct Accept {
    #[command(flatten)]
    node: NodeOption,
    /// Start without data, on a volume that is missing or empty
    #[arg(long)]
    empty: bool,
    /// Only check the request
    #[arg(long)]
    dry_run: bool,
    /// Name of the volume
    volume: String,
}

impl Accept {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (Accept { node, empty, dry_run, volume }, connection) = (self, &session.connection);
        let node_id = node.id(connection).await?;
        let request = AcceptVolumeRequest { name: volume.clone(), node_id, empty, dry_run };
        let reply = connection.volumes().accept_volume(slow_request(connection, request)).await;
        let change = reply.map_err(Failure::call(format!("accept {volume}")))?;
        print(&mut session, &volume, dry_run, "accepted on", change.get_ref())
    }
}
