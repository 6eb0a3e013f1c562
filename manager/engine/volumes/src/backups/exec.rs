//! Runs a command in a container.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    path::Path,
    time::Duration,
};

use bytes::Bytes;
use hyper_util::rt::TokioIo;
use serde_json::json;
use skep_client::demux::Demux;
use skep_docker_client::{Engine, Method};
use skep_proto::swarmkit::LogStream;
use skep_restic::Progress;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::sleep,
};
use tonic::Status;

use super::Done;
use crate::streams::disk_error;

/// Defines `run`, which fails if any command of a pipe fails. Debian's `sh` cannot do that.
const RUN_WITH_PIPES: &str = r#"run() {
  if (set -o pipefail) 2>/dev/null; then /bin/sh -o pipefail -c "$1"
  elif command -v bash >/dev/null; then bash --posix -O xpg_echo -o pipefail -c "$1"
  else echo "no shell of the image reports a failure inside a pipe; write the command without one" >&2; return 126
  fi
}"#;
const RUN: &str = r#"run() { /bin/sh -c "$1"; }"#;
const STDERR_BYTES_MAX: usize = 500;
/// The engine's frames have 32 KiB.
const READ_BYTES: usize = 64 << 10;
/// The engine may record the exit code a moment after the end of the stream.
const EXIT_INTERVAL: Duration = Duration::from_millis(100);
const EXIT_ATTEMPTS: u32 = 100;

/// How a command has ended.
pub struct Exit {
    pub code: i64,
    /// The end of its standard error, in one line.
    pub output: String,
}

impl Exit {
    /// Returns whether the exit code is 126 or 127, which means that the shell or the program could
    /// not be started.
    pub fn has_not_run(&self) -> bool {
        matches!(self.code, 126 | 127)
    }
}

impl std::fmt::Display for Exit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "exited with code {}", self.code)?;
        match (self.code, self.output.as_str()) {
            // The engine prints its own error to the standard output.
            (126..=128, "") => write!(f, "; check that the image has /bin/sh"),
            (_, "") => Ok(()),
            (_, output) => write!(f, ": {output}"),
        }
    }
}

/// Builds the arguments of a shell that runs `script`, in which `run "$1"` runs the user's
/// `command`.
pub fn shell(script: &str, command: &str) -> Vec<String> {
    let has_pipe = command.replace("||", "").contains('|');
    let script = format!("{}\n{script}", if has_pipe { RUN_WITH_PIPES } else { RUN });
    ["/bin/sh", "-c", &script, "sh", command].map(str::to_owned).into()
}

pub async fn run(
    docker: &Engine,
    container_id: &str,
    words: &[String],
    stdout: impl AsyncWrite + Unpin,
    progress: &Progress,
) -> Done<Exit> {
    let options = json!({ "Cmd": words, "AttachStdout": true, "AttachStderr": true });
    let id = &docker.create(&format!("/containers/{container_id}/exec"), &options).await?;
    // hyper hands out the raw connection only after an upgrade.
    let upgrade = [("connection", "Upgrade"), ("upgrade", "tcp")];
    let response =
        docker.open(Method::POST, &format!("/exec/{id}/start"), &json!({}), &upgrade).await?;
    let frames = hyper::upgrade::on(response).await.map_err(|_| broke_off("it did not start"))?;
    let frames = TokioIo::new(frames);
    let stderr = demultiplex(frames, stdout, progress).await?;
    Ok(Exit { code: exit_code(docker, id).await?, output: one_line(&stderr) })
}

/// Returns the end of a program's output as one line, with control characters replaced by spaces.
pub fn one_line(output: &[u8]) -> String {
    let end = &output[output.len().saturating_sub(STDERR_BYTES_MAX)..];
    String::from_utf8_lossy(end).replace(char::is_control, " ").trim().to_owned()
}

/// Applies [`one_line`] to output that was written to a file.
pub fn end_of_file(path: &Path) -> io::Result<String> {
    let (mut file, mut end) = (File::open(path)?, Vec::new());
    let start = file.metadata()?.len().saturating_sub(STDERR_BYTES_MAX as u64);
    file.seek(SeekFrom::Start(start))?;
    file.read_to_end(&mut end)?;
    Ok(one_line(&end))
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

async fn exit_code(docker: &Engine, id: &str) -> Done<i64> {
    for _ in 0..EXIT_ATTEMPTS {
        if let Some(code) = docker.exec(id).await?.final_code() {
            return Ok(code);
        }
        sleep(EXIT_INTERVAL).await;
    }
    Err(broke_off("it is still running"))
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
    fn a_failure_inside_a_pipe_fails_the_command() {
        for (command, expected) in [
            ("echo a | cat", Some("a\n")),
            ("false | cat", None),
            ("(echo a; exit 3) | cat | cat", None),
            ("false || echo '$1 \"'", Some("$1 \"\n")),
        ] {
            let words = shell(r#"run "$1""#, command);
            let output = std::process::Command::new(&words[0]).args(&words[1..]).output().unwrap();
            let stdout = output.status.success().then(|| String::from_utf8(output.stdout).unwrap());
            assert_eq!(stdout.as_deref(), expected, "{command}");
        }
    }
}
