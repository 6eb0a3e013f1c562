//! A registry in this process, to which the local engine pushes an image.
//!
//! It claims to have every blob that is not wanted, so the engine sends only those, and its
//! manifests. `docker save` would read all layers for each change.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, BufRead as _, BufReader, Read},
    sync::Arc,
};

use axum::{
    body::Body,
    extract::Request,
    response::{IntoResponse as _, Response},
};
use bytes::{Buf as _, Bytes};
use futures::StreamExt as _;
use http::{Method, StatusCode};
use parking_lot::Mutex;
use skep_ctl_base::errors::Failure;
use skep_oci::{DOCUMENT_BYTES_MAX, digest};
use tokio::sync::{Notify, mpsc};

use crate::{blocking, upload::Uploader};

/// Manifests and configurations of one image, with those of its attestations.
const DOCUMENTS_MAX: usize = 128;
const DIGEST_HEADER: &str = "docker-content-digest";

pub struct Receiver {
    pub uploader: Uploader,
    /// The layers that the swarm lacks, as far as they are known before the first push.
    pub missing: BTreeSet<String>,
    /// Whether it lacks each layer that the engine can send.
    pub wants_all: bool,
    pub state: Mutex<State>,
    /// Notified at the first failure.
    pub failed: Notify,
}

#[derive(Default)]
pub struct State {
    /// By the engine's digest of a blob, that of the uncompressed layer. Empty for a configuration.
    pub wanted: BTreeMap<String, String>,
    /// Manifests and configurations, by their digests.
    pub documents: BTreeMap<String, Vec<u8>>,
    /// The blobs of this push. The classic store asks for each one after it has sent it.
    pub received: BTreeSet<String>,
    pub is_reached: bool,
    pub failure: Option<Failure>,
}

impl Receiver {
    pub async fn answer(self: Arc<Self>, request: Request) -> Response {
        self.state.lock().is_reached = true;
        let (head, body) = request.into_parts();
        let (path, query) = (head.uri.path(), head.uri.query().unwrap_or_default());
        let (folder, last) = path.rsplit_once('/').unwrap_or_default();
        match head.method {
            Method::GET if folder == "/v2" => "{}".into_response(),
            Method::HEAD if folder.ends_with("/blobs") && !self.wants(last) => {
                let headers = [("content-type", "application/octet-stream"), (DIGEST_HEADER, last)];
                // Engines need a size, but only for the manifest, of which we read the digests.
                (headers, " ").into_response()
            }
            Method::POST if folder.ends_with("/blobs/uploads") => (
                StatusCode::ACCEPTED,
                [("location", format!("{folder}/next")), ("range", "0-0".into())],
            )
                .into_response(),
            Method::PATCH | Method::PUT => {
                let named = query.split('&').find_map(|pair| pair.strip_prefix("digest="));
                let named = named.map(|text| text.replace("%3A", ":"));
                match self.clone().receive(body, named.clone()).await {
                    Ok((_, size)) if head.method == Method::PATCH => {
                        let range = format!("0-{}", size.saturating_sub(1));
                        (StatusCode::ACCEPTED, [("location", path), ("range", &range)])
                            .into_response()
                    }
                    Ok((digest, _)) => {
                        let digest = named.unwrap_or(digest);
                        self.state.lock().received.insert(digest.clone());
                        (StatusCode::CREATED, [(DIGEST_HEADER, digest)]).into_response()
                    }
                    Err(None) => StatusCode::BAD_REQUEST.into_response(),
                    Err(Some(failure)) => {
                        self.state.lock().failure.get_or_insert(failure);
                        self.failed.notify_one();
                        StatusCode::BAD_REQUEST.into_response()
                    }
                }
            }
            _ => StatusCode::NOT_FOUND.into_response(),
        }
    }

    fn wants(&self, digest: &str) -> bool {
        let state = self.state.lock();
        !state.received.contains(digest) && (self.wants_all || state.wanted.contains_key(digest))
    }

    /// Returns the digest of a document, and the size of the body. An upload that the engine has
    /// given up is no failure here: the push as a whole tells whether it mattered.
    async fn receive(
        self: Arc<Self>,
        body: Body,
        named: Option<String>,
    ) -> Result<(String, u64), Option<Failure>> {
        let (sender, pieces) = mpsc::channel(4);
        let reader = BodyReader { pieces, rest: Bytes::new() };
        let stored = blocking(move || self.store(reader, named.as_deref()));
        let pass_on = async move {
            let (mut body, mut size, mut is_cut) = (body.into_data_stream(), 0, false);
            while let Some(piece) = body.next().await {
                is_cut |= piece.is_err();
                size += piece.as_ref().map_or(0, |piece| piece.len() as u64);
                if sender.send(piece.map_err(io::Error::other)).await.is_err() {
                    break;
                }
            }
            (size, is_cut)
        };
        let (digest, (size, is_cut)) = tokio::join!(stored, pass_on);
        Ok((digest.map_err(|failure| (!is_cut).then_some(failure))?, size))
    }

    fn store(&self, body: BodyReader, named: Option<&str>) -> Result<String, Failure> {
        let broken = |source| Failure::Input { what: "the image from Docker".into(), source };
        let mut body = BufReader::new(body);
        let layer = named.and_then(|named| self.state.lock().wanted.get(named).cloned());
        match (layer, body.fill_buf().map_err(broken)?.first()) {
            // The end of an upload whose content came before.
            (_, None) => {}
            (Some(layer), _) if !layer.is_empty() => self.uploader.layer(body, &layer)?,
            (_, Some(b'{')) => {
                let mut text = Vec::new();
                body.take(DOCUMENT_BYTES_MAX).read_to_end(&mut text).map_err(broken)?;
                let (digest, mut state) = (digest::of(&text), self.state.lock());
                if state.documents.len() < DOCUMENTS_MAX {
                    state.documents.insert(digest.clone(), text);
                }
                return Ok(digest);
            }
            _ if self.wants_all => self.uploader.layer(body, "")?,
            // The classic store sends each layer that it has not pushed before, digest last.
            _ => {
                let asked = Vec::from_iter(self.state.lock().wanted.values().cloned());
                self.uploader
                    .layer_if(body, &self.missing.iter().cloned().chain(asked).collect())?;
            }
        }
        Ok(String::new())
    }
}

struct BodyReader {
    pieces: mpsc::Receiver<io::Result<Bytes>>,
    rest: Bytes,
}

impl Read for BodyReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            let Some(piece) = self.pieces.blocking_recv() else { return Ok(0) };
            self.rest = piece?;
        }
        let count = self.rest.len().min(buffer.len());
        self.rest.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}
