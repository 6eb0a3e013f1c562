//! Connects the standard streams to a call. Threads do that, because a stream that blocks must not
//! stop the connection.

use std::{
    fs::File,
    io::{self, Read, Write as _},
    os::fd::AsFd as _,
};

use bytes::Bytes;
use skep_client::containers::{CHUNK_BYTES, FrameSender};
use skep_ctl_base::{console::Stream, errors::Failure};
use skep_proto::skep::container_frame::Kind;
use tokio::{sync::mpsc, task::JoinHandle};

/// Pieces of output that wait for the thread.
const QUEUED_MAX: usize = 16;

/// Sends all of `source`, and then the end. Blocks.
fn send_all(mut source: impl Read, sender: &FrameSender) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let kind = match source.read(&mut buffer) {
            Ok(0) => Kind::End(true),
            Ok(count) => Kind::Data(Bytes::copy_from_slice(&buffer[..count])),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        let is_end = matches!(kind, Kind::End(_));
        if !sender.blocking_send(kind) || is_end {
            return Ok(());
        }
    }
}

/// Sends the standard input. Resolves only if that cannot be read.
pub async fn send_stdin(sender: FrameSender) -> Failure {
    match tokio::task::spawn_blocking(move || send_all(io::stdin(), &sender)).await {
        Ok(Err(source)) => Failure::Input { what: "standard input".into(), source },
        _ => std::future::pending().await,
    }
}

/// Returns whether standard input has bytes that can be read without waiting.
pub fn has_bytes() -> bool {
    rustix::io::ioctl_fionread(io::stdin()).is_ok_and(|bytes| bytes > 0)
}

/// Standard output and standard error, without line buffering.
pub struct Printer {
    queue: mpsc::Sender<(Stream, Bytes)>,
    thread: JoinHandle<io::Result<()>>,
}

impl Printer {
    pub fn start() -> io::Result<Printer> {
        let mut out = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let (queue, mut pieces) = mpsc::channel::<(Stream, Bytes)>(QUEUED_MAX);
        let thread = tokio::task::spawn_blocking(move || {
            while let Some((stream, data)) = pieces.blocking_recv() {
                match stream {
                    Stream::Out => out.write_all(&data)?,
                    Stream::Err => io::stderr().write_all(&data)?,
                }
            }
            Ok(())
        });
        Ok(Printer { queue, thread })
    }

    /// Queues data for a stream. If this fails, [`finish`](Self::finish) returns the cause.
    pub async fn print(&self, stream: Stream, data: Bytes) -> io::Result<()> {
        self.queue.send((stream, data)).await.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    /// Waits until everything is written.
    pub async fn finish(self) -> io::Result<()> {
        drop(self.queue);
        self.thread.await?
    }
}
