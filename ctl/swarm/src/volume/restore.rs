//! `skep volume restore`.

use std::time::Duration;

use skep_ctl_base::{
    errors::{Failure, one_line},
    name_arg::NameArg,
    session::Session,
};
use skep_ctl_operations::wait::WaitOptions;
use skep_input::duration::duration;
use skep_proto::skep::{RestoreVolumeRequest, RestoreVolumeResponse};

use super::{
    NodeOption,
    follow::{downtime, until_done},
    kept, slow_request,
};

/// Bring back the data that an import, a move or a removal has taken from a volume, and pin it
///
/// A node keeps such data for 7 days, or until its disk needs the room. The data that the volume
/// has now is kept in turn.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  skep volume restore --stop shop_db\n  skep volume restore --node node-1 --id 5f0c2a91 shop_db"
)]
pub struct Restore {
    /// Node that keeps the data [default: the volume's node, or the only one that keeps such data]
    #[arg(long, value_name = "NODE", add = NameArg::NODE)]
    node: Option<String>,
    /// ID of the kept data, from 'skep volume ls --kept' [default: the newest]
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Restart the tasks that use the volume
    #[arg(long)]
    stop: bool,
    /// Only check the request
    #[arg(long)]
    dry_run: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
    /// Timeout for the restore; exit code 3 on timeout
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    wait: Option<Duration>,
    /// Name of the volume
    volume: String,
}

impl Restore {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Restore { node, id, stop, dry_run, quiet, wait, volume } = self;
        let Session { connection, output } = &mut session;
        let request = RestoreVolumeRequest {
            name: volume.clone(),
            node_id: NodeOption { node }.id(connection).await?,
            kept_id: id.unwrap_or_default(),
            stop,
            dry_run,
        };
        let reply = connection.volumes().restore_volume(slow_request(connection, request)).await;
        let RestoreVolumeResponse { operation, restored } =
            reply.map_err(Failure::call(format!("restore {volume}")))?.into_inner();
        let (mut operation, restored) =
            (operation.unwrap_or_default(), restored.unwrap_or_default());
        if !dry_run {
            operation =
                until_done(connection, &operation, &WaitOptions::attached(wait, quiet)).await?;
        }
        let verb = if dry_run { "would be restored" } else { "restored" };
        output.line(one_line(&format!(
            "{volume} {verb} on {} from {} ({}){}",
            operation.hostname,
            restored.id,
            kept::age(&restored),
            downtime(&operation)
        )))
    }
}
