//! Runs a command in a task's container, and writes its output into a temporary volume.

use std::{io, os::unix::fs::FileExt as _, path::Path};

use skep_diagnosis::finding::shortened;
use skep_proto::skep::{ResticProgress, VolumeCommand};
use skep_restic::{Progress, catalog::DUMP_FILE};
use skep_sql_dump::{Format, notes::Notes};
use tokio::{fs::File, io::BufWriter};
use tonic::Status;

use super::{Done, details, exec};
use crate::{
    Volumes,
    docker::generate_name,
    streams::{blocking, disk_error},
    transfers::Incoming,
};

/// Prints an end marker after the command. The engine ends the stream in the same way, and still
/// reports exit code 0, if it has dropped the last output.
const SCRIPT: &str = r#"run "$1" && echo "$2""#;
const BUFFER_BYTES: usize = 1 << 20;

impl Volumes {
    /// Runs the dump command in a task's container, and stores its output in the transfer. The
    /// caller must have checked that the container belongs to the task. The transfer can be saved
    /// only if the dump succeeds.
    pub(crate) async fn dump(
        &self,
        command: &VolumeCommand,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        let details = details(command)?;
        let transfer = self.transfers.lock().begin_again(&command.name, command.transfer_id);
        let folder = self.create_temporary(&command.name, &transfer).await?;
        let (path, marker) = (folder.join(DUMP_FILE), generate_name("skep-end-"));
        let mut words = exec::shell(SCRIPT, &details.command);
        words.push(marker.clone());
        let file = File::create(&path).await.map_err(disk_error)?;
        let output = BufWriter::with_capacity(BUFFER_BYTES, file);
        let exit = tokio::select! {
            exit = exec::run(&self.docker, &details.container_id, &words, output, progress) => exit?,
            status = self.until_disk_is_full(&folder) => return Err(status),
        };
        if exit.code != 0 {
            return Err(Status::failed_precondition(format!("the command {exit}")));
        }
        let file = path.clone();
        let bytes = blocking(move || remove_marker(&file, &marker)).await?;

        let file = path.clone();
        let examine = move || {
            let format = Format::of(&file)?;
            Ok((format.missing_end(&file)?, Notes::of(&file, format)?))
        };
        let (missing_end, notes) = blocking(examine).await?;
        if let Some(why) = missing_end {
            return Err(Status::failed_precondition(why));
        }

        let missing = shortened(&notes.missing);
        *transfer.incoming.lock().await = Incoming::Dump(path);
        Ok(ResticProgress { done_bytes: bytes, total_bytes: bytes, missing, ..Default::default() })
    }
}

/// Returns the size of the dump.
fn remove_marker(path: &Path, marker: &str) -> io::Result<u64> {
    let file = std::fs::File::options().read(true).write(true).open(path)?;
    let line = format!("{marker}\n").into_bytes();
    let bytes = file.metadata()?.len().saturating_sub(line.len() as u64);
    let mut end = vec![0_u8; line.len()];
    if file.read_exact_at(&mut end, bytes).is_err() || end != line {
        return Err(io::Error::other("the output of the command is incomplete"));
    }
    if bytes == 0 {
        return Err(io::Error::other(
            "the command has printed nothing; it must write its dump to the standard output",
        ));
    }
    file.set_len(bytes).map(|()| bytes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_proto::skep::ResticCommand;

    use super::*;
    use crate::testing::containers::{Containers, Program};

    #[test]
    fn a_dump_needs_its_end_marker_and_some_content() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(DUMP_FILE);
        for (output, is_good) in
            [("", false), ("rows", false), ("end\n", false), ("rowsend\n", true)]
        {
            std::fs::write(&path, output).unwrap();
            assert_eq!(remove_marker(&path, "end").is_ok(), is_good, "{output}");
        }
        assert_eq!(std::fs::read_to_string(path).unwrap(), "rows");
    }

    #[tokio::test]
    async fn a_failed_command_is_reported_with_its_exit_code() {
        let (root, containers) =
            (tempfile::tempdir().unwrap(), Containers::new(|_| Program::Works));
        containers.all.lock().insert("task".into(), json!({}));
        let engine = containers.start_engine(root.path());
        let volumes = Volumes::new(
            engine,
            |_| Box::pin(async { false }),
            root.path().to_owned(),
            Default::default(),
        );
        let (container_id, command) = ("task".into(), "fail".into());
        let restic = Some(ResticCommand { container_id, command, ..Default::default() });
        let command = VolumeCommand { restic, ..Default::default() };
        let status = volumes.dump(&command, &Progress::default()).await.unwrap_err();
        assert_eq!(status.message(), "the command exited with code 1");
    }
}
