//! `skep.v1.ImageFiles`: sends blobs to nodes and to other managers.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use skep_oci::piece;
use skep_proto::skep::{
    Blob, BlobPiece, CheckBlobsRequest, CopyBlobRequest, MissingBlobs, PullBlobRequest, SwarmImage,
    image_files_server::ImageFiles,
};
use skep_store::Tables;
use subtle::ConstantTimeEq as _;
use tonic::{Request, Response, Status};

use crate::{
    Images, Pieces,
    error::{ImageError, Result},
    files::{Key, Reader},
};

impl Images {
    /// Streams the content of a blob from `offset`. A damaged file is removed and fetched again.
    pub(crate) async fn read(&self, key: Key, offset: u64, compress: bool) -> Result<Pieces> {
        let reader = self.on_disk(move |files| files.read(&key)).await;
        let reader = reader.inspect_err(|_| self.0.files_changed.notify_one())?;
        let next = move |(images, mut reader): (Images, Reader)| async move {
            let read = images.on_disk(move |files| {
                let piece = next_piece(&mut reader, offset, compress);
                if let Err(error) = &piece {
                    tracing::warn!(%error, "removing a damaged file of an image");
                    files.remove(&reader.key)?;
                }
                Ok((piece?, reader))
            });
            let (piece, reader) =
                read.await.inspect_err(|_| images.0.files_changed.notify_one())?;
            Ok::<_, ImageError>(piece.map(|piece| (piece, (images, reader))))
        };
        Ok(stream::try_unfold((self.clone(), reader), next).map_err(Status::from).boxed())
    }
}

/// Reads the next piece of a blob from `offset` on. The bytes before the offset are read too, so
/// that the file can be verified.
fn next_piece(reader: &mut Reader, offset: u64, compress: bool) -> Result<Option<BlobPiece>> {
    while let Some(content) = reader.next()? {
        let wanted = reader.position.saturating_sub(offset).min(content.len() as u64) as usize;
        if wanted > 0 {
            let content = content.slice(content.len() - wanted..);
            return Ok(Some(if compress {
                piece::compressed(content)
            } else {
                piece::plain(content)
            }));
        }
    }
    Ok(None)
}

/// Returns the image that the request's token grants access to. A token covers the blobs of one
/// image, and reveals nothing about others.
fn authorize(
    tables: &Tables,
    request: &PullBlobRequest,
) -> std::result::Result<SwarmImage, Status> {
    let mut images = skep_records::list_readable::<SwarmImage>(tables, &[&request.repository]);
    let has_token = |image: &SwarmImage| image.token.as_bytes().ct_eq(request.token.as_bytes());
    let found = images.find(|image| !image.token.is_empty() && bool::from(has_token(image)));
    found.ok_or_else(|| Status::permission_denied("no image of this name has this token"))
}

fn blob_of(image: &SwarmImage, request: &PullBlobRequest) -> Option<Blob> {
    let is_tag = request.is_manifest && image.tags.contains(&request.reference);
    let digest = if is_tag { &image.digest } else { &request.reference };
    let blobs = if request.is_manifest { &image.manifests } else { &image.blobs };
    blobs.iter().find(|blob| blob.digest == *digest).cloned()
}

#[tonic::async_trait]
impl ImageFiles for Images {
    type PullBlobStream = Pieces;
    type CopyBlobStream = Pieces;

    async fn pull_blob(
        &self,
        request: Request<PullBlobRequest>,
    ) -> std::result::Result<Response<Pieces>, Status> {
        let request = request.into_inner();
        let image = authorize(&self.store().view(), &request)?;
        let blob = blob_of(&image, &request);
        let blob = blob.ok_or_else(|| Status::not_found("the image has no such part"))?;
        let key = Key::new(&image.stack, &blob.digest)?;
        let first = stream::iter([Ok(BlobPiece { blob: Some(blob), ..Default::default() })]);
        if request.is_head {
            return Ok(Response::new(first.boxed()));
        }
        let pieces = self.read(key, request.offset, request.compress).await;
        let pieces = pieces.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(first.chain(pieces).boxed()))
    }

    async fn copy_blob(
        &self,
        request: Request<CopyBlobRequest>,
    ) -> std::result::Result<Response<Pieces>, Status> {
        let CopyBlobRequest { stack, digest, follow } = request.into_inner();
        let key = Key::new(&stack, &digest)?;
        if follow && let Some(pieces) = self.arriving(&key) {
            return Ok(Response::new(pieces));
        }
        Ok(Response::new(self.read(key, 0, true).await?))
    }

    async fn check_blobs(
        &self,
        request: Request<CheckBlobsRequest>,
    ) -> std::result::Result<Response<MissingBlobs>, Status> {
        Ok(Response::new(self.check(request.into_inner()).await?))
    }
}
