//! Receives blobs, from a client or from another manager.

use std::{pin::pin, time::Duration};

use futures::{Stream, StreamExt as _, stream};
use skep_objects::images::swarm_images::quota_bytes;
use skep_oci::piece;
use skep_proto::skep::{
    Blob, BlobPiece, CheckBlobsRequest, ListMissingBlobsRequest, UploadBlobRequest,
};
use tokio::time::{Instant, timeout};
use tonic::Status;

use crate::{
    Images,
    error::{ImageError, Result},
    files::{Key, Writer, check_stack},
    following::Arrived,
    room,
};

/// The longest wait for the next piece.
const PIECE_TIMEOUT: Duration = Duration::from_secs(120);
/// The number of bytes after which an upload is synced and the free space is checked. One large
/// sync would delay those of the raft log.
const STEP_BYTES: u64 = 16 << 20;
/// The other managers begin to copy a layer when it has this size. Smaller ones wait for their
/// image.
pub(crate) const EARLY_COPY_BYTES_MIN: u64 = 4 << 20;
/// The maximum number of digests in one request. This exceeds the layers of all platforms of an
/// image.
const ASKED_MAX: usize = 2048;

impl Images {
    /// Returns which of the requested blobs this manager lacks, and leases the others.
    pub async fn missing(&self, request: ListMissingBlobsRequest) -> Result<Vec<String>> {
        if request.digests.len() > ASKED_MAX {
            return Err(ImageError::Invalid(format!("ask for at most {ASKED_MAX} blobs")));
        }
        let now = Instant::now();
        self.on_disk(move |files| {
            let mut missing = Vec::new();
            for digest in request.digests {
                if files.lease(&Key::new(&request.stack, &digest)?, now)?.is_none() {
                    missing.push(digest);
                }
            }
            Ok(missing)
        })
        .await
    }

    /// Stores the blob of a client. Unless it `sees_all` stacks, a refusal names only images of the
    /// blob's stack. Safe to drop.
    pub async fn upload(
        &self,
        messages: impl Stream<Item = std::result::Result<UploadBlobRequest, Status>> + Send,
        sees_all: bool,
    ) -> Result<Blob> {
        let incomplete = || ImageError::Interrupted("the upload has broken off".into());
        // A stream also ends when its client is killed.
        let messages = messages.map(|message| message.map_err(|_| incomplete()));
        let mut messages = pin!(messages.chain(stream::once(async { Err(incomplete()) })));
        let first = timeout(PIECE_TIMEOUT, messages.next()).await.ok().flatten();
        let UploadBlobRequest { stack, digest, .. } = first.ok_or_else(incomplete)??;
        check_stack(&stack)?;
        let _permit = self.0.uploads.acquire().await.map_err(|_| incomplete())?;
        let pieces = messages
            .take_while(|message| std::future::ready(!message.as_ref().is_ok_and(|m| m.is_end)))
            .map(|message| message.map(|message| message.piece.unwrap_or_default()));
        let quota = quota_bytes(&self.store().view());
        let received = self.receive_upload(&stack, &digest, pieces, quota).await;
        let visible = (!sees_all).then_some(stack.as_str());
        let blob =
            received.map_err(|error| room::with_largest(error, &self.store().view(), visible))?;
        if blob.size_bytes >= EARLY_COPY_BYTES_MIN {
            self.start_copies(&stack, blob.clone(), false);
        }
        Ok(blob)
    }

    /// Writes the blob of a client. If its digest is known, the other managers copy it meanwhile.
    async fn receive_upload(
        &self,
        stack: &str,
        digest: &str,
        pieces: impl Stream<Item = Result<BlobPiece>> + Send,
        quota_bytes: u64,
    ) -> Result<Blob> {
        let writer = self.create(Some(quota_bytes)).await?;
        let arrived = Arrived::new(writer.reopen()?);
        let transfer =
            Key::new(stack, digest).ok().and_then(|key| self.0.uploading.begin(key, arrived));
        let written = |piece, size_bytes| {
            let mut are_copies_due = false;
            if let Some(transfer) = &transfer {
                transfer.state.send_modify(|it| are_copies_due = it.add(piece, size_bytes));
            }
            if are_copies_due {
                self.start_copies(stack, Blob { digest: digest.to_owned(), size_bytes }, true);
            }
        };
        let blob = self.write(writer, stack, digest, pieces, Some(quota_bytes), written).await?;
        if let Some(transfer) = transfer {
            transfer.state.send_modify(|arrived| arrived.is_complete = true);
        }
        Ok(blob)
    }

    /// Lets the other managers fetch a complete layer, or follow its upload. `put` repeats a copy
    /// that has failed, and reports the cause.
    fn start_copies(&self, stack: &str, blob: Blob, follow: bool) {
        let members = self.members().into_iter();
        for member in members.filter(|member| member.reachable && !self.is_own(member)) {
            let blobs = vec![blob.clone()];
            let request =
                CheckBlobsRequest { stack: stack.to_owned(), blobs, fetch: !follow, follow };
            let images = self.clone();
            tokio::spawn(async move { images.check_at(&member, request).await });
        }
    }

    /// Writes a blob for which the quota does not count.
    pub(crate) async fn receive(
        &self,
        stack: &str,
        digest: &str,
        pieces: impl Stream<Item = Result<BlobPiece>> + Send,
    ) -> Result<Blob> {
        self.write(self.create(None).await?, stack, digest, pieces, None, |_, _| ()).await
    }

    async fn create(&self, quota_bytes: Option<u64>) -> Result<Writer> {
        let create = self.on_disk(move |files| {
            let writer = files.create()?;
            room::check(files, quota_bytes).map(|()| writer)
        });
        create.await
    }

    /// Writes a stream of pieces to a blob. `digest` is empty if it is not known in advance.
    /// `written` is called with each piece and the new size.
    async fn write(
        &self,
        mut writer: Writer,
        stack: &str,
        digest: &str,
        pieces: impl Stream<Item = Result<BlobPiece>> + Send,
        quota_bytes: Option<u64>,
        written: impl Fn(BlobPiece, u64) + Send,
    ) -> Result<Blob> {
        let mut pieces = pin!(pieces);
        let stalled = |_| ImageError::Interrupted("the sender of a blob has stalled".into());
        while let Some(piece) = timeout(PIECE_TIMEOUT, pieces.next()).await.map_err(stalled)? {
            let piece = piece?;
            let received = piece.clone();
            let write = self.on_disk(move |files| {
                let steps = writer.size_bytes / STEP_BYTES;
                writer.write(&piece::content(piece)?)?;

                // Sync and check the free space every `STEP_BYTES`.
                if writer.size_bytes / STEP_BYTES > steps {
                    writer.sync()?;
                    room::check(files, quota_bytes)?;
                }
                Ok(writer)
            });
            writer = write.await?;
            written(received, writer.size_bytes);
        }

        let (stack, digest, now) = (stack.to_owned(), digest.to_owned(), Instant::now());
        let finish = self.on_disk(move |files| {
            room::check(files, quota_bytes)?;
            files.finish(writer, &stack, &digest, now)
        });
        finish.await.inspect(|_| self.0.files_changed.notify_one())
    }
}
