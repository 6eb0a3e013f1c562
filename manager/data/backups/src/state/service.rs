//! `skep.v1.Backups`: streams the state of the swarm to an operator.

use std::{
    io::{self, Write},
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use bytes::BytesMut;
use futures::{Stream, stream};
use skep_proto::skep::{BackupPart, CreateBackupRequest, backups_server::Backups};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, mpsc},
    time::timeout,
};
use tonic::{Request, Response, Status};

use super::capture::{BackupSource, Capture};

/// The maximum number of concurrent backups. Each keeps a snapshot of the objects in memory.
const BACKUPS_MAX: usize = 2;
/// The size of the content in one message. This keeps messages few, and is far below a client's
/// size limit.
const PART_BYTES: usize = 256 * 1024;
/// The maximum number of parts queued for the client.
const PARTS_WAITING_MAX: usize = 4;
/// How long a client may take to read the next part of a backup before the stream is ended.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The service of one manager. Clones share the limit.
#[derive(Clone)]
pub struct BackupService {
    source: BackupSource,
    room: Arc<Semaphore>,
}

impl BackupService {
    /// Creates a service that backs up this manager's state.
    pub fn new(source: BackupSource) -> BackupService {
        BackupService { source, room: Arc::new(Semaphore::new(BACKUPS_MAX)) }
    }
}

/// The parts of a backup. Ends early if the client was too slow.
type PartStream = Pin<Box<dyn Stream<Item = Result<BackupPart, Status>> + Send>>;

#[tonic::async_trait]
impl Backups for BackupService {
    type CreateBackupStream = PartStream;

    async fn create_backup(
        &self,
        _: Request<CreateBackupRequest>,
    ) -> Result<Response<PartStream>, Status> {
        let turn = self.room.clone().try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!(
                "{BACKUPS_MAX} backups are being taken already: try again when one is done"
            ))
        })?;
        let capture = self.source.capture().await;
        let capture = capture.map_err(|error| Status::unavailable(error.to_string()))?;
        let (parts, waiting) = mpsc::channel(PARTS_WAITING_MAX);
        let runtime = Handle::current();
        tokio::task::spawn_blocking(move || {
            let _turn = turn;
            if let Err(error) = send(capture, Parts { parts, runtime, next: BytesMut::new() }) {
                tracing::warn!(%error, "a backup was not sent to its end");
            }
        });
        let parts = stream::unfold(waiting, |mut waiting| async move {
            waiting.recv().await.map(|part| (Ok(part), waiting))
        });
        Ok(Response::new(Box::pin(parts)))
    }
}

fn send(capture: Capture, mut parts: Parts) -> io::Result<()> {
    let (facts, content) = capture.measure();
    parts.send(BackupPart { facts: Some(facts), ..BackupPart::default() })?;
    content.write_to(&mut parts)?;
    parts.send_next()
}

/// Gathers content into parts. Blocks while the client has not read the last ones.
struct Parts {
    parts: mpsc::Sender<BackupPart>,
    runtime: Handle,
    next: BytesMut,
}

impl Parts {
    fn send_next(&mut self) -> io::Result<()> {
        let content = self.next.split().freeze();
        if content.is_empty() { Ok(()) } else { self.send(BackupPart { facts: None, content }) }
    }

    fn send(&self, part: BackupPart) -> io::Result<()> {
        match self.runtime.block_on(timeout(READ_TIMEOUT, self.parts.send(part))) {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(io::Error::other("the client is gone")),
            Err(_) => Err(io::Error::other("the client does not read")),
        }
    }
}

impl Write for Parts {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.next.extend_from_slice(data);
        if self.next.len() >= PART_BYTES {
            self.send_next()?;
        }
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
