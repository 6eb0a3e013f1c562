//! A running restic.

use std::{future::ready, io, process::Stdio, time::Duration};

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{io::AsyncWriteExt as _, process::Child, runtime::Handle, time::timeout};
use tokio_util::{io::ReaderStream, task::task_tracker::TaskTrackerToken};

use crate::{
    Restic, ResticError,
    call::Call,
    command::{PrivateFiles, cannot_start},
    error::Done,
    host_name,
    messages::Messages,
};

/// The capacity of a pipe.
const CHUNK_BYTES: usize = 64 << 10;
/// A line has at most a few paths.
const LINE_BYTES_MAX: usize = 64 << 10;
/// An interrupted restic gets this long to remove its lock.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

enum Output {
    Stdout(Bytes),
    Stderr(Bytes),
}

/// Dropping it interrupts restic.
pub struct Process {
    /// `None` when restic has ended.
    running: Option<Running>,
    stderr: Lines,
    messages: Messages,
}

struct Running {
    child: Child,
    /// Polling it also writes the input.
    output: BoxStream<'static, io::Result<Output>>,
    _files: PrivateFiles,
    _token: TaskTrackerToken,
}

impl Process {
    pub fn start(restic: &Restic, call: &Call) -> Done<Process> {
        let (mut command, files) = restic.command()?;
        command.args(&call.arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        if let Some(folder) = &call.folder {
            command.current_dir(folder);
        }
        if let Some(source) = &call.source {
            command
                .env("RESTIC_FROM_REPOSITORY", &source.url)
                .env("RESTIC_FROM_PASSWORD", &source.password)
                .env("RESTIC_FROM_KEY_HINT", &source.key_id);
        }
        let name = call.host_name.clone().unwrap_or_else(|| restic.host_name());
        let mut child = host_name::spawn(&mut command, &name).map_err(|error| {
            let has_folder = call.folder.as_ref().is_none_or(|folder| folder.is_dir());
            match error.kind() {
                io::ErrorKind::NotFound if has_folder => ResticError::NotInstalled,
                _ => cannot_start(error),
            }
        })?;
        let output = output(&mut child, call.input.clone());
        let output = output.ok_or_else(|| cannot_start("it has no pipes"))?;
        let live_folder = call.folder.clone().filter(|_| call.files_may_vanish);
        Ok(Process {
            running: Some(Running {
                child,
                output,
                _files: files,
                _token: restic.processes.token(),
            }),
            stderr: Lines::default(),
            messages: Messages::new(restic.access.clone(), live_folder),
        })
    }

    /// Reads the next part of the standard output. `None` means that restic has exited
    /// successfully. Safe to cancel.
    pub async fn read(&mut self) -> Done<Option<Bytes>> {
        let Some(running) = &mut self.running else { return Ok(None) };
        while let Some(output) = running.output.try_next().await.map_err(broken)? {
            match output {
                Output::Stdout(data) => return Ok(Some(data)),
                Output::Stderr(data) => {
                    for line in self.stderr.push(&data) {
                        self.messages.add(&line)?;
                    }
                }
            }
        }
        let status = running.child.wait().await.map_err(broken)?;
        self.running = None;
        self.messages.result(status).map(|()| None)
    }

    /// See [`Messages::awaits_removed_lock`].
    pub fn awaits_removed_lock(&self) -> bool {
        self.messages.awaits_removed_lock()
    }

    /// Returns the error for a restic process that has taken longer than `limit`.
    pub fn timed_out(&self, limit: Duration) -> ResticError {
        self.messages.timed_out(limit)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let Some(running) = self.running.take() else { return };
        // Version 0.14 removes its lock only after this signal.
        if let Some(pid) = running.child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process(pid, Signal::INT);
        }
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(running.reap());
        }
    }
}

impl Running {
    /// Keeps reading, because a closed pipe would kill restic before it has removed its lock.
    async fn reap(mut self) {
        let exit = async {
            while self.output.next().await.is_some() {}
            self.child.wait().await
        };
        if timeout(EXIT_TIMEOUT, exit).await.is_err() {
            let _ = self.child.kill().await;
        }
    }
}

fn output(child: &mut Child, input: Bytes) -> Option<BoxStream<'static, io::Result<Output>>> {
    let mut stdin = child.stdin.take()?;
    let stdout = ReaderStream::with_capacity(child.stdout.take()?, CHUNK_BYTES);
    let stderr = ReaderStream::new(child.stderr.take()?);
    let writing = stream::once(async move {
        // If restic does not read it all, its exit code and its messages say why.
        let _ = stdin.write_all(&input).await;
    });
    let both = stream::select(stdout.map_ok(Output::Stdout), stderr.map_ok(Output::Stderr));
    Some(stream::select(both, writing.filter_map(|()| ready(None))).boxed())
}

fn broken(error: io::Error) -> ResticError {
    ResticError::Failed(format!("cannot read the output of restic: {error}"))
}

/// Splits output into lines, and cuts off those that are too long.
#[derive(Default)]
pub struct Lines(Vec<u8>);

impl Lines {
    /// Returns the lines that this data completes.
    pub fn push(&mut self, data: &[u8]) -> Vec<String> {
        let mut lines = Vec::new();
        for part in data.split_inclusive(|byte| *byte == b'\n') {
            self.0.extend_from_slice(part);
            self.0.truncate(LINE_BYTES_MAX);
            if part.ends_with(b"\n") {
                lines.push(String::from_utf8_lossy(&self.0).trim().to_owned());
                self.0.clear();
            }
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_vanished_file_fails_a_call_that_does_not_allow_it() {
        let root = tempfile::tempdir().unwrap();
        let Some(access) = skep_testkit::restic::repository(root.path()) else { return };
        let restic = Restic::new(access);
        for files_may_vanish in [false, true] {
            let folder = Some(root.path().to_owned());
            let call = Call {
                folder,
                files_may_vanish,
                ..Call::new(&["list", "index", "--no-lock"], Duration::MAX)
            };
            let mut process = Process::start(&restic, &call).unwrap();
            process.messages.add(r#"{"message_type":"error","error":{},"item":"a"}"#).unwrap();
            assert_eq!(process.read().await.is_ok(), files_may_vanish);
        }
    }

    #[tokio::test]
    async fn the_wait_for_an_interrupted_restic_ends_only_when_it_has_exited() {
        let root = tempfile::tempdir().unwrap();
        let Some(access) = skep_testkit::restic::repository(root.path()) else { return };
        let (restic, call) = (Restic::new(access), Call::new(&["list", "index"], Duration::MAX));
        let process = Process::start(&restic, &call).unwrap();
        let id = process.running.as_ref().and_then(|running| running.child.id()).unwrap();

        drop(process);
        restic.wait_for_exit().await;

        let pid = Pid::from_raw(id.cast_signed()).unwrap();
        assert!(rustix::process::test_kill_process(pid).is_err(), "it still exists");
    }

    #[test]
    fn a_message_that_arrives_in_parts_is_one_line() {
        let mut lines = Lines::default();
        assert_eq!(lines.push(b"a\nignoring er"), ["a"]);
        assert_eq!(lines.push(b"ror\n"), ["ignoring error"]);
    }
}
