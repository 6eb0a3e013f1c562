//! `skep volume rm`.

use skep_ctl_base::{errors::Failure, name_arg::NameArg, resolve::resolve_node, session::Session};
use skep_proto::skep::RemoveLocalVolumeRequest;

use super::{pin::print, slow_request};

/// Delete a volume on one node, such as the old copy after a move
///
/// It must not be pinned or in use there. The containers of its old tasks are removed with it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep volume rm --node node-1 shop_db")]
pub struct Remove {
    /// Node to delete it on
    #[arg(long, value_name = "NODE", add = NameArg::NODE)]
    node: String,
    /// Only remove it from the list, for a node without skepd
    #[arg(long)]
    forget: bool,
    /// Only check the request
    #[arg(long)]
    dry_run: bool,
    /// Name of the volume
    volume: String,
}

impl Remove {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (Remove { node, forget, dry_run, volume }, connection) = (self, &session.connection);
        let node_id = resolve_node(connection, &node).await?.id;
        let request = RemoveLocalVolumeRequest { name: volume.clone(), node_id, forget, dry_run };
        let reply =
            connection.volumes().remove_local_volume(slow_request(connection, request)).await;
        let change = reply.map_err(Failure::call(format!("remove {volume}")))?;
        print(
            &mut session,
            &volume,
            dry_run,
            if forget { "forgotten on" } else { "removed from" },
            change.get_ref(),
        )
    }
}
