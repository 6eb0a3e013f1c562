//! Runs a command in a task's container, and writes its output into a temporary volume.

use std::{io, os::unix::fs::FileExt as _, path::Path, time::Duration};

use bytes::Bytes;
use hyper_util::rt::TokioIo;
use serde_json::json;
use skep_client::demux::Demux;
use skep_docker::server::engine::{get, post, take_hijacked};
use skep_proto::{
    skep::{ResticProgress, VolumeCommand},
    swarmkit::LogStream,
};
use skep_restic::{Progress, catalog::DUMP_FILE};
use tokio::{
    fs::File,
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufWriter},
    time::sleep,
};
use tonic::Status;

use super::{Done, details};
use crate::volumes::{
    Volumes,
    docker::{Docker, failed, generate_name},
    streams::{blocking, disk_error},
    transfers::Incoming,
};

/// Prints an end marker after the command. The engine ends the stream in the same way, and still
/// reports exit code 0, if it has dropped the last output.
const SCRIPT: &str = r#"/bin/sh -c "$1" && echo "$2""#;
const STDERR_BYTES_MAX: usize = 500;
/// The engine's frames have 32 KiB.
const READ_BYTES: usize = 64 << 10;
const BUFFER_BYTES: usize = 1 << 20;
/// The engine may record the exit code a moment after the end of the stream.
const EXIT_INTERVAL: Duration = Duration::from_millis(100);
const EXIT_ATTEMPTS: u32 = 100;

impl Volumes {
    /// The caller has checked that the container is the task's. The transfer can be saved only
    /// after a success.
    pub(in crate::volumes) async fn dump(
        &self,
        command: &VolumeCommand,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        let details = details(command)?;
        let transfer = self.transfers.lock().begin_again(&command.name, command.transfer_id);
        let folder = self.create_temporary(&command.name, &transfer).await?;
        let (path, marker) = (folder.join(DUMP_FILE), generate_name("skep-end-"));
        let words = ["/bin/sh", "-c", SCRIPT, "sh", &details.command, &marker];
        let running = run(&self.docker, &details.container_id, &words, &path, progress);
        tokio::select! {
            result = running => result?,
            status = self.until_disk_is_full(&folder) => return Err(status),
        }
        let file = path.clone();
        let bytes = blocking(move || remove_marker(&file, &marker)).await?;
        *transfer.incoming.lock().await = Incoming::Dump(path);
        Ok(ResticProgress { done_bytes: bytes, total_bytes: bytes, ..Default::default() })
    }
}

/// Succeeds if the command exits with 0.
async fn run(
    docker: &Docker,
    container_id: &str,
    words: &[&str],
    path: &Path,
    progress: &Progress,
) -> Done {
    let file = File::create(path).await.map_err(disk_error)?;
    let options = json!({ "Cmd": words, "AttachStdout": true, "AttachStderr": true });
    let create = post(&format!("/containers/{container_id}/exec"), &options);
    let exec = docker.0.ask(create).await.map_err(failed)?;
    let id = exec["Id"].as_str().unwrap_or_default();
    let start = post(&format!("/exec/{id}/start"), &json!({}));
    let mut response = docker.0.pass(start).await.map_err(failed)?;
    let upgrade = take_hijacked(&mut response).ok_or_else(|| broke_off("it did not start"))?;
    let frames = TokioIo::new(upgrade.await.map_err(broke_off)?);
    let file = BufWriter::with_capacity(BUFFER_BYTES, file);
    let stderr = demultiplex(frames, file, progress).await?;
    match exit_code(docker, id).await? {
        0 => Ok(()),
        code => Err(Status::failed_precondition(exit_message(code, &stderr))),
    }
}

/// Writes the standard output, and returns the end of the standard error.
async fn demultiplex(
    mut frames: impl AsyncRead + Unpin,
    mut stdout: impl AsyncWrite + Unpin,
    progress: &Progress,
) -> Done<Vec<u8>> {
    let mut demux = Demux::default();
    let mut stderr = Vec::new();
    let mut buffer = vec![0; READ_BYTES];
    while let count @ 1.. = frames.read(&mut buffer).await.map_err(broke_off)? {
        let mut data = Bytes::copy_from_slice(&buffer[..count]);
        while let Some((stream, piece)) = demux.next(&mut data) {
            if stream == LogStream::Stdout {
                stdout.write_all(&piece).await.map_err(disk_error)?;
                progress.send_modify(|progress| progress.done_bytes += piece.len() as u64);
            } else {
                stderr.extend_from_slice(&piece);
                stderr.drain(..stderr.len().saturating_sub(STDERR_BYTES_MAX));
            }
        }
    }
    if demux.is_within_frame() {
        return Err(broke_off("early eof"));
    }
    stdout.flush().await.map_err(disk_error)?;
    Ok(stderr)
}

async fn exit_code(docker: &Docker, id: &str) -> Done<i64> {
    for _ in 0..EXIT_ATTEMPTS {
        let exec = docker.0.ask(get(&format!("/exec/{id}/json"))).await.map_err(failed)?;
        if let Some(code) = exec["ExitCode"].as_i64().filter(|_| exec["Running"] == false) {
            return Ok(code);
        }
        sleep(EXIT_INTERVAL).await;
    }
    Err(broke_off("it is still running"))
}

fn exit_message(code: i64, stderr: &[u8]) -> String {
    let stderr = String::from_utf8_lossy(stderr).replace(char::is_control, " ");
    let detail = match (code, stderr.trim()) {
        // The engine prints its own error to the standard output.
        (126..=128, "") => "; check that the image has /bin/sh".to_owned(),
        (_, "") => String::new(),
        (_, stderr) => format!(": {stderr}"),
    };
    format!("the command exited with code {code}{detail}")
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

fn broke_off(why: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("cannot read the output of the command: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(stream: u8, text: &str) -> Vec<u8> {
        let mut frame = vec![stream, 0, 0, 0];
        frame.extend((text.len() as u32).to_be_bytes());
        frame.extend(text.as_bytes());
        frame
    }

    #[tokio::test]
    async fn the_streams_are_separated_and_half_a_frame_is_an_error() {
        let frames = [frame(1, "a"), frame(2, &"x".repeat(600)), frame(2, "y"), frame(1, "b")];
        let (frames, mut stdout, progress) = (frames.concat(), Vec::new(), Progress::default());
        let stderr = demultiplex(&frames[..], &mut stdout, &progress).await.unwrap();
        assert!(stdout == b"ab" && stderr.len() == STDERR_BYTES_MAX && stderr.ends_with(b"xy"));
        for length in [3, 8] {
            assert!(demultiplex(&frames[..length], Vec::new(), &progress).await.is_err());
        }
    }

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
}
