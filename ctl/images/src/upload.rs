//! Passes blobs to a manager. The calls that take a reader block, so they need their own thread.

use std::{
    collections::BTreeSet,
    io::{self, BufRead as _, BufReader, Read, Seek as _, Write as _},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use futures::stream;
use parking_lot::Mutex;
use skep_ctl_base::{connect::Connection, errors::Failure};
use skep_oci::{
    digest::{Hasher, short},
    piece::{self, PIECE_BYTES},
};
use skep_proto::skep::{ListMissingBlobsRequest, UploadBlobRequest};
use tokio::{runtime::Handle, sync::mpsc};

use crate::{no_temporary_file, temporary_file};

/// Pieces that wait for the network.
const QUEUE_MAX: usize = 4;
const GZIP: &[u8] = &[0x1f, 0x8b];
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

/// The bytes and layers that have been sent so far.
#[derive(Debug, Default)]
pub struct Sent {
    /// The number of bytes, as they were sent over the wire.
    pub bytes: AtomicU64,
    /// Their digests. After an outage, a layer may travel again.
    pub layers: Mutex<BTreeSet<String>>,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Uploader {
    connection: Connection,
    stack: String,
    runtime: Handle,
    pub sent: Arc<Sent>,
}

impl Uploader {
    pub fn new(connection: &Connection, stack: &str) -> Uploader {
        let (connection, stack) = (connection.clone(), stack.to_owned());
        Uploader { connection, stack, runtime: Handle::current(), sent: Arc::default() }
    }

    /// Returns the digests of the blobs that the manager lacks.
    pub async fn missing(&self, digests: &[String]) -> Result<BTreeSet<String>, Failure> {
        let request =
            ListMissingBlobsRequest { stack: self.stack.clone(), digests: digests.into() };
        let mut client = self.connection.swarm_images();
        let answer = client.list_missing_blobs(self.connection.request(request)).await;
        Ok(answer
            .map_err(Failure::call("send the image"))?
            .into_inner()
            .digests
            .into_iter()
            .collect())
    }

    pub async fn config(&self, text: Vec<u8>) -> Result<String, Failure> {
        let uploader = self.clone();
        crate::blocking(move || uploader.blob(&mut text.as_slice(), "")).await
    }

    /// Sends a layer, which may be compressed. `digest` is that of the uncompressed layer, or
    /// empty. Blocks.
    pub fn layer(&self, layer: impl Read, digest: &str) -> Result<(), Failure> {
        let digest = self.blob(&mut decompressed(layer)?, digest)?;
        self.sent.layers.lock().insert(digest);
        Ok(())
    }

    /// Uploads a layer like [`layer`](Self::layer), when its digest is not known yet. The layer is
    /// hashed first, and sent only if it is `wanted`.
    pub fn layer_if(&self, layer: impl Read, wanted: &BTreeSet<String>) -> Result<(), Failure> {
        let (mut layer, mut copy) = (decompressed(layer)?, temporary_file()?);
        let mut hasher = Hasher::default();
        while let Some(content) = next_piece(&mut layer).map_err(|error| damaged("", &error))? {
            hasher.update(&content);
            copy.write_all(&content).map_err(no_temporary_file)?;
        }
        let digest = hasher.finish();
        if wanted.contains(&digest) {
            copy.rewind().map_err(no_temporary_file)?;
            self.layer(copy, &digest)?;
        }
        Ok(())
    }

    fn blob(&self, content: &mut dyn Read, digest: &str) -> Result<String, Failure> {
        let (sender, mut receiver) = mpsc::channel(QUEUE_MAX);
        let mut client = self.connection.swarm_images();
        let messages = stream::poll_fn(move |context| receiver.poll_recv(context));
        let call = self.runtime.spawn(async move { client.upload_blob(messages).await });
        let (stack, expected) = (self.stack.clone(), digest.to_owned());
        let mut message = UploadBlobRequest { stack, digest: expected, ..Default::default() };
        // A refusal ends the call, and is its result.
        while !call.is_finished() {
            let is_end = message.is_end;
            if sender.blocking_send(message).is_err() || is_end {
                break;
            }
            let piece = next_piece(content).map_err(|error| damaged(digest, &error))?;
            let piece = piece.map(piece::compressed);
            self.sent.bytes.fetch_add(piece.as_ref().map_or(0, |it| it.data.len() as u64), Relaxed);
            message = UploadBlobRequest { is_end: piece.is_none(), piece, ..Default::default() };
        }
        drop(sender);
        let answer = self.runtime.block_on(call);
        let answer = answer.map_err(|_| Failure::Paused("interrupted".into()))?;
        Ok(answer.map_err(Failure::call("send the image"))?.into_inner().digest)
    }
}

/// Returns a reader that decompresses `file` if it is compressed with gzip or zstd.
pub fn decompressed<'r>(file: impl Read + 'r) -> Result<Box<dyn Read + 'r>, Failure> {
    let (mut file, mut start) = (file, Vec::new());
    let read = file.by_ref().take(ZSTD.len() as u64).read_to_end(&mut start);
    read.map_err(|error| damaged("", &error))?;
    let mut file = BufReader::with_capacity(PIECE_BYTES, io::Cursor::new(start).chain(file));
    match file.fill_buf().map_err(|error| damaged("", &error))? {
        start if start.starts_with(GZIP) => Ok(Box::new(MultiGzDecoder::new(file))),
        start if start.starts_with(ZSTD) => {
            Ok(Box::new(zstd::Decoder::with_buffer(file).map_err(|error| damaged("", &error))?))
        }
        _ => Ok(Box::new(file)),
    }
}

fn next_piece(content: &mut dyn Read) -> io::Result<Option<Bytes>> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    content.take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
    Ok((!piece.is_empty()).then(|| piece.into()))
}

fn damaged(digest: &str, error: &io::Error) -> Failure {
    let layer =
        if digest.is_empty() { "a part".into() } else { format!("layer {}", short(digest)) };
    Failure::Invalid(format!("{layer} of the image is cut or damaged ({error}); export it again"))
}
