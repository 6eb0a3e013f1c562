//! `skep volume export`.

use std::{
    fs::File,
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};

use skep_ctl_base::{
    connect::Connection,
    console::{Stream, interrupted},
    errors::Failure,
    session::Session,
};
use skep_ctl_operations::wait::WaitOptions;
use skep_input::duration::duration;
use skep_proto::skep::{ExportVolumeRequest, SnapshotVolumeRequest};
use tempfile::NamedTempFile;

use super::{NodeOption, follow::until_done, slow_request, warn};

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
    /// Stop its tasks briefly, for a consistent copy on their node, and export that copy
    #[arg(long)]
    stop: bool,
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
        let Some(path) = self.output.as_deref().filter(|path| *path != Path::new("-")) else {
            if Stream::Out.is_terminal() {
                return Err(Failure::Usage(
                    "redirect the output, or name a file with --output".into(),
                ));
            }
            return self.write(&session.connection, &mut Stream::Out).await;
        };
        let cannot_write =
            |error| Failure::Invalid(format!("cannot write {}: {error}", path.display()));
        // A device, a pipe or a link must not be replaced.
        if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
            return self
                .write(&session.connection, &mut File::create(path).map_err(cannot_write)?)
                .await;
        }
        let mut file =
            NamedTempFile::new_in(path.parent().unwrap_or(path)).map_err(cannot_write)?;
        self.write(&session.connection, &mut file).await?;
        file.as_file().sync_all().map_err(cannot_write)?;
        file.persist(path).map(drop).map_err(|failed| cannot_write(failed.error))
    }

    async fn write(
        &self,
        connection: &Connection,
        out: &mut (impl Write + Send),
    ) -> Result<(), Failure> {
        let failed = || Failure::call(format!("export {}", self.volume));
        let mut request = ExportVolumeRequest {
            name: self.volume.clone(),
            node_id: self.node.id(connection).await?,
            transfer_id: 0,
        };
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
                out.write_all(&part.data)
                    .and_then(|()| out.flush())
                    .map_err(|error| incomplete(&error))?;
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
