//! `skep volume export`.

use std::{path::PathBuf, time::Duration};

use skep_ctl_base::{connect::Connection, console::interrupted, errors::Failure, session::Session};
use skep_ctl_operations::wait::WaitOptions;
use skep_input::duration::duration;
use skep_proto::skep::{ExportVolumeRequest, SnapshotVolumeRequest};

use super::{NodeOption, destination::Destination, follow::until_done, slow_request, warn};

/// Write the content of a volume as a tar archive
///
/// The archive has a checksum, which an import verifies and tar ignores.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  skep volume export --stop -o db.tar shop_db\n  skep volume export uploads > uploads.tar"
)]
pub struct Export {
    #[command(flatten)]
    node: NodeOption,
    /// Write to this file, which appears only when it is complete [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Stop its tasks for the copy on their node, instead of pausing them
    #[arg(long)]
    stop: bool,
    /// Read the volume while its tasks write, without a copy; the archive may be inconsistent
    #[arg(long, conflicts_with = "stop")]
    live: bool,
    /// Give up when the tasks have been stopped for this time [default: 15m]
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "stop")]
    max_downtime: Option<Duration>,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
    /// Timeout for the consistent copy; exit code 3 on timeout
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "stop")]
    wait: Option<Duration>,
    /// Name of the volume
    volume: String,
}

impl Export {
    pub(super) async fn run(self, session: Session) -> Result<(), Failure> {
        let mut destination = Destination::open(self.output.as_deref())?;
        self.write(&session.connection, &mut destination).await?;
        destination.finish()
    }

    async fn write(&self, connection: &Connection, out: &mut Destination) -> Result<(), Failure> {
        let failed = || Failure::call(format!("export {}", self.volume));
        let mut request = ExportVolumeRequest {
            name: self.volume.clone(),
            node_id: self.node.id(connection).await?,
            transfer_id: 0,
            is_live: self.live,
        };

        // With `--stop`, the node takes a snapshot first, and that is downloaded.
        if self.stop {
            let max_downtime = self.max_downtime.and_then(|limit| limit.try_into().ok());
            let snapshot = SnapshotVolumeRequest {
                name: request.name.clone(),
                node_id: request.node_id,
                max_downtime,
            };
            let started =
                connection.volumes().snapshot_volume(slow_request(connection, snapshot)).await;
            let operation =
                started.map_err(failed())?.into_inner().operations.pop().unwrap_or_default();
            let done =
                until_done(connection, &operation, &WaitOptions::attached(self.wait, self.quiet))
                    .await?;
            (request.node_id, request.transfer_id) = (done.node_id, done.transfer_id);
        }

        let incomplete = |why: &dyn std::fmt::Display| {
            Failure::Invalid(format!("the archive is incomplete: {why}"))
        };
        let download = async {
            let mut parts =
                connection.volumes().export_volume(request).await.map_err(failed())?.into_inner();
            while let Some(part) = parts.message().await.map_err(failed())? {
                if !part.warning.is_empty() {
                    warn(&part.warning);
                }
                out.write(&part.data).map_err(|error| incomplete(&error))?;
                if part.is_end {
                    return Ok(());
                }
            }
            Err(incomplete(&"the manager has ended the stream"))
        };

        tokio::select! {
            result = download => result,
            () = interrupted() => Err(incomplete(&"interrupted")),
        }
    }
}
