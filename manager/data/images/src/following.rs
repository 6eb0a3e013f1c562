//! Copies of a layer that begin while a client still uploads it.
//!
//! They only save time. After any failure, the layer is fetched in the usual way when it is
//! complete.

use std::{
    collections::VecDeque, fs::File, ops::Range, os::unix::fs::FileExt as _, sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use skep_oci::piece::{self, PIECE_BYTES};
use skep_proto::skep::{BlobPiece, CopyBlobRequest};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};
use tonic::Status;

use crate::{
    Images, Pieces,
    error::{ImageError, Result},
    files::Key,
    upload::EARLY_COPY_BYTES_MIN,
};

/// The time in which an upload must deliver each [`EARLY_COPY_BYTES_MIN`]. Copies of a slower
/// upload are ended, because they block a fetch of the same layer from a quicker one.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of recent pieces that are kept as received, which avoids compressing them again. A
/// copy that lags further behind reads from the file.
const RECENT_PIECES_MAX: usize = 32;

/// The part of an upload that has arrived so far.
pub(crate) struct Arrived {
    /// The upload's file. It stays readable even if it is renamed or deleted.
    file: Arc<File>,
    size_bytes: u64,
    /// The last pieces, and where the file has their content.
    recent: VecDeque<(Range<u64>, BlobPiece)>,
    /// When the size last passed a multiple of [`EARLY_COPY_BYTES_MIN`].
    step_at: Instant,
    pub is_complete: bool,
}

/// The next step of a copy that follows an upload.
enum Next {
    Send { piece: BlobPiece, end: u64 },
    Read { file: Arc<File>, end: u64 },
    WaitUntil(Instant),
    End,
}

impl Arrived {
    pub fn new(file: File) -> Arrived {
        let (file, step_at) = (Arc::new(file), Instant::now());
        Arrived { file, size_bytes: 0, recent: VecDeque::new(), step_at, is_complete: false }
    }

    /// Notes a piece that has brought the file to this size. Returns whether copies are due now.
    pub fn add(&mut self, piece: BlobPiece, size_bytes: u64) -> bool {
        let start = std::mem::replace(&mut self.size_bytes, size_bytes);
        if size_bytes == start {
            return false;
        }
        if self.recent.len() == RECENT_PIECES_MAX {
            self.recent.pop_front();
        }
        // A slice would keep the client's whole message.
        let data = Bytes::copy_from_slice(&piece.data);
        self.recent.push_back((start..size_bytes, BlobPiece { data, blob: None, ..piece }));
        let steps = start / EARLY_COPY_BYTES_MIN;
        let is_step = size_bytes / EARLY_COPY_BYTES_MIN > steps;
        if is_step {
            self.step_at = Instant::now();
        }
        is_step && steps == 0
    }

    fn next(&self, position: u64) -> Next {
        match self.recent.iter().find(|(range, _)| range.end > position) {
            Some((range, piece)) if range.start == position => {
                Next::Send { piece: piece.clone(), end: range.end }
            }
            // A read ends at a recent piece, so no position is ever inside one.
            Some((range, _)) => {
                let end = range.start.min(position + PIECE_BYTES as u64);
                Next::Read { file: self.file.clone(), end }
            }
            None if self.is_complete => Next::End,
            None => Next::WaitUntil(self.step_at + STEP_TIMEOUT),
        }
    }
}

impl Images {
    /// Copies a blob that another manager is receiving.
    pub(crate) async fn follow(&self, stack: &str, digest: &str) -> Result<()> {
        let key = Key::new(stack, digest)?;
        // This bypasses the queue of fetches, because a slow client would hold that up.
        let Some(_following) = self.0.following.begin(key.clone(), ()) else { return Ok(()) };
        if self.on_disk(move |files| Ok(files.size(&key))).await?.is_none() {
            let request =
                CopyBlobRequest { stack: stack.into(), digest: digest.into(), follow: true };
            self.copy(request, &mut String::new()).await?;
        }
        Ok(())
    }

    /// Streams the content of a blob as it is uploaded to this manager.
    pub(crate) fn arriving(&self, key: &Key) -> Option<Pieces> {
        let start = (self.clone(), self.0.uploading.watch(key)?, 0);
        let pieces = stream::try_unfold(start, |(images, mut arrived, position)| async move {
            let next = images.next_arrived(&mut arrived, position).await?;
            Ok::<_, ImageError>(next.map(|(piece, end)| (piece, (images, arrived, end))))
        });
        Some(pieces.map_err(Status::from).boxed())
    }

    /// Waits for the piece at `position`, and returns it with the position that follows it.
    async fn next_arrived(
        &self,
        arrived: &mut watch::Receiver<Arrived>,
        position: u64,
    ) -> Result<Option<(BlobPiece, u64)>> {
        loop {
            let next = arrived.borrow_and_update().next(position);
            match next {
                Next::Send { piece, end } => return Ok(Some((piece, end))),
                Next::Read { file, end } => {
                    let read = self.on_disk(move |_| {
                        let mut content = vec![0; (end - position) as usize];
                        file.read_exact_at(&mut content, position)?;
                        Ok(Some((piece::compressed(content.into()), end)))
                    });
                    return read.await;
                }
                Next::WaitUntil(deadline) => {
                    if !matches!(timeout_at(deadline, arrived.changed()).await, Ok(Ok(()))) {
                        let why = "the upload is slow, or has failed";
                        return Err(ImageError::Interrupted(why.into()));
                    }
                }
                Next::End => return Ok(None),
            }
        }
    }
}
