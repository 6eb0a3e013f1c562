//! Connects blocking code to the frames of a call. When the call ends, its reads and writes fail.

use std::io::{self, Read, Write};

use bytes::{Buf as _, Bytes};
use skep_client::containers::{FrameReceiver, FrameSender};
use skep_host::spawn_blocking;
use skep_proto::skep::container_frame::Kind;
use tokio::sync::mpsc;
use tonic::Status;

pub(super) const FRAME_BYTES: usize = 256 << 10;
/// Frames that wait between the disk and the network, so that both stay busy.
const QUEUED_FRAMES: usize = 16;

pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Status> {
    let result = spawn_blocking(work).await.unwrap_or_else(|error| Err(error.into()));
    result.map_err(disk_error)
}

pub fn disk_error(error: io::Error) -> Status {
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::BrokenPipe => super::transfers::lost(),
        io::ErrorKind::StorageFull => Status::resource_exhausted("its disk is full"),
        _ => Status::failed_precondition(error.to_string()),
    }
}

/// Sends all that `work` writes. It must flush at its end.
pub async fn produce<T: Send + 'static>(
    frames: &FrameSender,
    work: impl FnOnce(&mut dyn Write) -> io::Result<T> + Send + 'static,
) -> Result<T, Status> {
    let (queue, mut queued) = mpsc::channel(QUEUED_FRAMES);
    let forward = async move {
        while let Some(data) = queued.recv().await
            && frames.send(Kind::Data(data)).await
        {}
    };
    tokio::join!(blocking(move || work(&mut Writer { queue, buffer: Vec::new() })), forward).0
}

/// Lets `work` read the input.
pub async fn consume<T: Send + 'static>(
    mut input: FrameReceiver,
    work: impl FnOnce(&mut dyn Read) -> io::Result<T> + Send + 'static,
) -> Result<T, Status> {
    let (queue, queued) = mpsc::channel(QUEUED_FRAMES);
    let forward = async move {
        while let Ok(Some(data)) = input.data().await
            && queue.send(data).await.is_ok()
        {}
        drop(queue);
        std::future::pending().await
    };
    tokio::select! {
        result = blocking(move || work(&mut Reader { queued, data: Bytes::new() })) => result,
        never = forward => never,
    }
}

struct Writer {
    queue: mpsc::Sender<Bytes>,
    buffer: Vec<u8>,
}

impl Write for Writer {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(data);
        if self.buffer.len() >= FRAME_BYTES {
            self.flush()?;
        }
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let data = Bytes::from(std::mem::take(&mut self.buffer));
        let is_open = if data.is_empty() {
            !self.queue.is_closed()
        } else {
            self.queue.blocking_send(data).is_ok()
        };
        if is_open { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    }
}

struct Reader {
    queued: mpsc::Receiver<Bytes>,
    data: Bytes,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.data.is_empty()
            && let Some(data) = self.queued.blocking_recv()
        {
            self.data = data;
        }
        let length = buffer.len().min(self.data.len());
        self.data.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
