//! Gets a blob from any manager, and continues at another one if that fails.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use futures::{
    Stream, StreamExt as _,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use rand::seq::SliceRandom as _;
use skep_agent::Dial;
use skep_node::node::Node;
use skep_oci::piece;
use skep_proto::skep::{
    Blob, BlobPiece, PullBlobRequest, image_files_client::ImageFilesClient,
    image_files_server::ImageFiles as _,
};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Request, Status};

/// The timeout for a manager to start sending a blob, and to send each further piece. The manager
/// also has to read the content before a requested offset.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const PIECE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a download is retried while no manager serves the blob. A manager may be restarting, or
/// fetching the blob itself, and a failed pull would fail an update.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(25);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The maximum number of times that the download of one blob is resumed.
const RESUMES_MAX: usize = 10;

pub type Pieces = BoxStream<'static, Result<BlobPiece, Status>>;

#[async_trait::async_trait]
pub trait Managers: Send + Sync {
    /// Returns the managers' addresses, in the order in which to try them.
    fn addresses(&self) -> Vec<String>;
    async fn pull(&self, addr: &str, request: PullBlobRequest) -> Result<Pieces, Status>;
}

/// The managers that a node knows.
pub struct Connections {
    node: Weak<Node>,
    dial: Arc<dyn Dial>,
    /// The manager that has answered last, so that a dead one delays only one request.
    last_good: Mutex<String>,
}

impl Connections {
    pub fn new(node: Weak<Node>, dial: Arc<dyn Dial>) -> Connections {
        Connections { node, dial, last_good: Mutex::default() }
    }

    fn own_addr(&self) -> Option<String> {
        self.node.upgrade()?.manager()?.advertised_addr()
    }
}

#[async_trait::async_trait]
impl Managers for Connections {
    fn addresses(&self) -> Vec<String> {
        let Some(node) = self.node.upgrade() else { return Vec::new() };
        let known = node.watch_known_managers();
        let mut all = Vec::from_iter(known.borrow().iter().map(|manager| manager.addr.clone()));
        all.shuffle(&mut rand::rng());
        let (own, last_good) = (self.own_addr(), self.last_good.lock().clone());
        all.sort_by_key(|addr| (Some(addr) != own.as_ref(), *addr != last_good));
        all
    }

    async fn pull(&self, addr: &str, request: PullBlobRequest) -> Result<Pieces, Status> {
        let manager = self.node.upgrade().and_then(|node| node.manager());
        if let Some(manager) = manager.filter(|it| it.advertised_addr().as_deref() == Some(addr)) {
            let pieces = manager.image_files().pull_blob(Request::new(request)).await?;
            return Ok(pieces.into_inner().boxed());
        }
        let channel = self.dial.dial(addr).await;
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        let mut client = ImageFilesClient::new(channel);
        let pieces = client.pull_blob(PullBlobRequest { compress: true, ..request }).await?;
        *self.last_good.lock() = addr.to_owned();
        Ok(pieces.into_inner().boxed())
    }
}

/// A blob that is being received.
pub struct Download {
    pub blob: Blob,
    managers: Arc<dyn Managers>,
    /// The request for the rest of the blob. Its offset advances as content arrives.
    request: PullBlobRequest,
    pieces: Pieces,
    resumes: usize,
}

impl Download {
    pub async fn open(
        managers: Arc<dyn Managers>,
        mut request: PullBlobRequest,
    ) -> Result<Download, Status> {
        let (blob, pieces) = open(&*managers, &request).await?;
        request.reference.clone_from(&blob.digest);
        Ok(Download { blob, managers, request, pieces, resumes: 0 })
    }

    /// Streams the content from the request's offset up to `end`.
    pub fn until(self, end: u64) -> impl Stream<Item = Result<Bytes, Status>> {
        stream::try_unfold(self, move |mut download| async move {
            let left = end.saturating_sub(download.request.offset);
            if left == 0 {
                return Ok(None);
            }
            let mut content = download.next().await?;
            content.truncate(left.try_into().unwrap_or(usize::MAX));
            Ok(Some((content, download)))
        })
    }

    async fn next(&mut self) -> Result<Bytes, Status> {
        loop {
            if let Ok(Some(Ok(piece))) = timeout(PIECE_TIMEOUT, self.pieces.next()).await
                && let Ok(content) = piece::content(piece)
            {
                self.request.offset += content.len() as u64;
                return Ok(content);
            }
            self.resumes += 1;
            if self.resumes > RESUMES_MAX {
                return Err(Status::unavailable("the blob keeps breaking off"));
            }
            self.pieces = open(&*self.managers, &self.request).await?.1;
        }
    }
}

async fn open(
    managers: &dyn Managers,
    request: &PullBlobRequest,
) -> Result<(Blob, Pieces), Status> {
    let deadline = Instant::now() + OUTAGE_TIMEOUT;
    loop {
        let (mut refusal, mut failure) = (None, None);
        for addr in managers.addresses() {
            match timeout(ANSWER_TIMEOUT, open_at(managers, &addr, request.clone())).await {
                Ok(Ok(opened)) => return Ok(opened),
                Ok(Err(status)) if status.code() == Code::NotFound => return Err(status),
                // This manager may not have the record yet.
                Ok(Err(status)) if status.code() == Code::PermissionDenied => {
                    refusal = Some(status)
                }
                Ok(Err(status)) if status.code() == Code::Unimplemented => {}
                Ok(Err(status)) => failure = Some(status),
                Err(_) => failure = Some(Status::unavailable(format!("{addr} does not answer"))),
            }
        }
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
        if Instant::now() >= deadline {
            let failure = failure.unwrap_or_else(|| Status::unavailable("no manager keeps images"));
            tracing::warn!(
                image = request.repository,
                error = failure.message(),
                "cannot get an image from the managers"
            );
            return Err(failure);
        }
        sleep(RETRY_DELAY).await;
    }
}

async fn open_at(
    managers: &dyn Managers,
    addr: &str,
    request: PullBlobRequest,
) -> Result<(Blob, Pieces), Status> {
    let mut pieces = managers.pull(addr, request).await?;
    let blob = pieces.next().await.transpose()?.and_then(|first| first.blob);
    Ok((blob.ok_or_else(|| Status::unavailable("the manager has sent no blob"))?, pieces))
}
