//! `skep volume rm`.

use skep_ctl_base::{errors::Failure, name_arg::NameArg, resolve::resolve_node, session::Session};
use skep_proto::skep::RemoveLocalVolumeRequest;

use super::{kept, pin::print, slow_request};

/// Remove a volume from one node, such as the old copy after a move
///
/// It must not be in use there, or have the data of a pin. The containers of its old tasks are
/// removed with it. The node keeps the data for 7 days, or until its disk needs the room; see 'skep
/// volume restore --kept'.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep volume rm --node node-1 shop_db")]
pub struct Remove {
    /// Node to remove it from
    #[arg(long, value_name = "NODE", add = NameArg::NODE)]
    node: String,
    /// Only remove it from the list, for a node without skepd
    #[arg(long)]
    forget: bool,
    /// Delete the data at once, and also all kept data of this volume on the node
    #[arg(long, conflicts_with = "forget")]
    purge: bool,
    /// Only check the request
    #[arg(long)]
    dry_run: bool,
    /// Name of the volume
    volume: String,
}

impl Remove {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (Remove { node, forget, purge, dry_run, volume }, connection) =
            (self, &session.connection);
        let node_id = resolve_node(connection, &node).await?.id;
        let request =
            RemoveLocalVolumeRequest { name: volume.clone(), node_id, forget, purge, dry_run };
        let reply =
            connection.volumes().remove_local_volume(slow_request(connection, request)).await;
        let change = reply.map_err(Failure::call(format!("remove {volume}")))?.into_inner();
        let done = if forget { "forgotten on" } else { "removed from" };
        print(&mut session, &volume, dry_run, done, &change)?;
        if let Some(kept) = &change.kept {
            kept::print_hint(kept);
        }
        Ok(())
    }
}
