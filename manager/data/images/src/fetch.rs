//! Gets the blobs that this manager lacks from the others.

use std::time::Duration;

use futures::TryStreamExt as _;
use skep_ca::error_text;
use skep_proto::skep::{Blob, CheckBlobsRequest, CopyBlobRequest, MissingBlobs};
use skep_raft_group::MemberState;
use tokio::time::{Instant, timeout};
use tonic::{Code, Status};

use crate::{
    Images,
    error::{ImageError, Result},
    files::Key,
};

/// The timeout for another manager to start sending a blob.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

impl Images {
    /// Gets a blob unless this manager has it, and gives it a lease. Returns its size.
    pub(crate) async fn fetch(&self, stack: &str, digest: &str) -> Result<u64> {
        let key = Key::new(stack, digest)?;
        let lease = || {
            let (key, now) = (key.clone(), Instant::now());
            self.on_disk(move |files| files.lease(&key, now))
        };
        self.0.following.ended(&key).await;
        if let Some(size) = lease().await? {
            return Ok(size);
        }
        let mut last_source = self.0.last_source.lock().await;
        if let Some(size) = lease().await? {
            return Ok(size);
        }
        let request = CopyBlobRequest { stack: stack.into(), digest: digest.into(), follow: false };
        self.copy(request, &mut last_source).await
    }

    /// Copies a blob from the first manager that has it, and notes its address. Returns the size.
    pub(crate) async fn copy(
        &self,
        request: CopyBlobRequest,
        last_source: &mut String,
    ) -> Result<u64> {
        let CopyBlobRequest { stack, digest, .. } = &request;
        let mut sources = self.members();
        sources.retain(|member| !self.is_own(member));
        sources.sort_by_key(|member| (!member.reachable, member.addr != *last_source));
        for MemberState { addr, .. } in sources {
            let copy = timeout(ANSWER_TIMEOUT, self.0.config.peers.copy(&addr, request.clone()));
            let Ok(Ok(pieces)) = copy.await else { continue };
            let pieces = pieces.map_err(|status| ImageError::Interrupted(status.to_string()));
            match self.receive(stack, digest, pieces).await {
                Ok(blob) => {
                    *last_source = addr;
                    return Ok(blob.size_bytes);
                }
                Err(error @ (ImageError::NoRoom(_) | ImageError::Disk(_))) => return Err(error),
                Err(error) => tracing::debug!(manager = addr, %error, "a blob was not copied"),
            }
        }
        Err(ImageError::Missing(digest.to_owned()))
    }

    /// Returns the digests of the blobs that this manager lacks. A damaged file of the wrong size
    /// is removed.
    pub(crate) async fn lacking(&self, stack: &str, blobs: Vec<Blob>) -> Result<Vec<String>> {
        let stack = stack.to_owned();
        self.on_disk(move |files| {
            let mut lacking = Vec::new();
            for Blob { digest, size_bytes } in blobs {
                let key = Key::new(&stack, &digest)?;
                match files.size(&key) {
                    Some(size) if size == size_bytes => continue,
                    Some(_) if !is_intact(files, &key) => files.remove(&key)?,
                    _ => {}
                }
                lacking.push(digest);
            }
            Ok(lacking)
        })
        .await
    }

    /// Answers `CheckBlobs`.
    pub(crate) async fn check(&self, request: CheckBlobsRequest) -> Result<MissingBlobs> {
        let CheckBlobsRequest { stack, blobs, fetch, follow } = request;
        if follow {
            for Blob { digest, .. } in blobs {
                self.follow(&stack, &digest).await?;
            }
            return Ok(MissingBlobs::default());
        }
        let digests = self.lacking(&stack, blobs.clone()).await?;
        if !fetch {
            if !digests.is_empty() {
                self.0.files_changed.notify_one();
            }
            return Ok(MissingBlobs { digests, error: String::new() });
        }
        // An image whose removal is not applied here yet would end the leases.
        self.0.config.group.read_barrier().await?;
        for Blob { digest, .. } in blobs {
            if let Err(error) = self.fetch(&stack, &digest).await {
                return Ok(MissingBlobs { digests: vec![digest], error: error.to_string() });
            }
        }
        Ok(MissingBlobs::default())
    }

    /// Calls `CheckBlobs` at any member. A stock one has none of the blobs.
    pub(crate) async fn check_at(
        &self,
        member: &MemberState,
        request: CheckBlobsRequest,
    ) -> Result<MissingBlobs> {
        if self.is_own(member) {
            return self.check(request).await;
        }
        let digests = request.blobs.iter().map(|blob| blob.digest.clone()).collect();
        let failed = |status: Status| ImageError::Interrupted(error_text::of_call(&status));
        match self.0.config.peers.check(&member.addr, request).await {
            Err(status) if status.code() == Code::Unimplemented => {
                Ok(MissingBlobs { digests, error: "it cannot keep images; upgrade it".into() })
            }
            answer => answer.map_err(failed),
        }
    }
}

/// Reads the whole file. Blocks.
pub(crate) fn is_intact(files: &crate::files::Files, key: &Key) -> bool {
    let read = || {
        let mut reader = files.read(key)?;
        while reader.next()?.is_some() {}
        Ok(())
    };
    !matches!(read(), Err(ImageError::Damaged(_)))
}
