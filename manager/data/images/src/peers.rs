//! Calls to other managers.

use futures::{StreamExt as _, stream::BoxStream};
use skep_api::ChannelPool;
use skep_proto::skep::{
    BlobPiece, CheckBlobsRequest, CopyBlobRequest, MissingBlobs,
    image_files_client::ImageFilesClient,
};
use tonic::Status;

/// The pieces of a blob.
pub type Pieces = BoxStream<'static, Result<BlobPiece, Status>>;

/// The methods of `skep.v1.ImageFiles` at the manager with an address.
#[async_trait::async_trait]
pub trait Peers: Send + Sync {
    /// Calls `CopyBlob` on the manager at `addr`.
    async fn copy(&self, addr: &str, request: CopyBlobRequest) -> Result<Pieces, Status>;
    /// Calls `CheckBlobs` on the manager at `addr`.
    async fn check(&self, addr: &str, request: CheckBlobsRequest) -> Result<MissingBlobs, Status>;
}

#[async_trait::async_trait]
impl Peers for ChannelPool {
    async fn copy(&self, addr: &str, request: CopyBlobRequest) -> Result<Pieces, Status> {
        // On the shared connection, forwarded calls would wait behind the layer.
        let channel = self.apart(addr).map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(ImageFilesClient::new(channel).copy_blob(request).await?.into_inner().boxed())
    }

    async fn check(&self, addr: &str, request: CheckBlobsRequest) -> Result<MissingBlobs, Status> {
        let channel = self.get(addr).map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(ImageFilesClient::new(channel).check_blobs(request).await?.into_inner())
    }
}
