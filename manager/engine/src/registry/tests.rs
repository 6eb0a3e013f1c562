use std::sync::Arc;

use axum::{body::Body, extract::Request};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use skep_oci::piece;
use skep_proto::skep::{Blob, BlobPiece, PullBlobRequest};
use tonic::Status;

use super::{
    answer::answer,
    source::{Managers, Pieces},
};

const CONTENT: &[u8] = b"0123456789";
/// skep:right
const LOGIN: (&str, &str) = ("authorization", "Basic c2tlcDpyaWdodA==");

/// Each address says how its manager behaves.
struct Fake(&'static [&'static str]);

#[async_trait::async_trait]
impl Managers for Fake {
    fn addresses(&self) -> Vec<String> {
        self.0.iter().map(|addr| (*addr).to_owned()).collect()
    }

    async fn pull(&self, addr: &str, request: PullBlobRequest) -> Result<Pieces, Status> {
        match addr {
            "frozen" => std::future::pending().await,
            "old" => return Err(Status::unimplemented("")),
            _ if addr == "behind" || request.token != "right" => {
                return Err(Status::permission_denied(""));
            }
            _ if request.reference != "sha256:1" => return Err(Status::not_found("")),
            _ => {}
        }
        let blob = Blob { digest: request.reference, size_bytes: CONTENT.len() as u64 };
        let rest = CONTENT.get(request.offset as usize..).unwrap_or_default().chunks(3);
        let rest = rest.take(if addr == "breaking" { 1 } else { usize::MAX });
        let rest = rest.map(|part| piece::plain(Bytes::from_static(part)));
        let first = BlobPiece { blob: Some(blob), ..Default::default() };
        Ok(stream::iter([first].into_iter().chain(rest).map(Ok)).boxed())
    }
}

async fn ask(managers: Fake, method: &str, path: &str, headers: &[(&str, &str)]) -> (u16, String) {
    let request = Request::builder().method(method).uri(path);
    let request = headers.iter().fold(request, |all, (name, value)| all.header(*name, *value));
    let response = answer(Arc::new(managers), request.body(Body::empty()).unwrap()).await;
    let status = response.status().as_u16();
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (status, String::from_utf8_lossy(&body).into_owned())
}

#[tokio::test(start_paused = true)]
async fn only_pulls_with_the_token_are_answered() {
    let (blob, wrong) = ("/v2/shop/web/blobs/sha256:1", ("authorization", "Basic c2tlcDp4"));
    for (method, path, headers, status, text) in [
        ("GET", "/v2/", &[][..], 401, "UNAUTHORIZED"),
        ("GET", "/v2/", &[LOGIN], 200, "{}"),
        ("GET", blob, &[], 401, "UNAUTHORIZED"),
        ("GET", blob, &[wrong], 401, "UNAUTHORIZED"),
        ("GET", blob, &[LOGIN], 200, "0123456789"),
        ("GET", blob, &[LOGIN, ("range", "bytes=8-")], 206, "89"),
        ("GET", blob, &[LOGIN, ("range", "bytes=2-5")], 206, "2345"),
        ("GET", blob, &[LOGIN, ("range", "bytes=5-2")], 200, "0123456789"),
        ("GET", blob, &[LOGIN, ("range", "bytes=10-")], 416, ""),
        ("GET", "/v2/shop/web/blobs/sha256:2", &[LOGIN], 404, "BLOB_UNKNOWN"),
        ("GET", "/v2/shop/web/manifests/1", &[LOGIN], 404, "MANIFEST_UNKNOWN"),
        ("GET", "/v2/_catalog", &[LOGIN], 404, "UNSUPPORTED"),
        ("POST", "/v2/shop/web/blobs/uploads/", &[LOGIN], 405, "read-only"),
    ] {
        let (actual, body) = ask(Fake(&["good"]), method, path, headers).await;
        let is_right = if status < 300 { body == text } else { body.contains(text) };
        assert!(actual == status && is_right, "{method} {path} {headers:?}: {actual} {body}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_blob_arrives_whole_while_one_manager_can_send_it() {
    let path = "/v2/shop/web/blobs/sha256:1";
    let managers = Fake(&["frozen", "old", "behind", "breaking"]);
    assert_eq!(ask(managers, "GET", path, &[LOGIN]).await, (200, "0123456789".into()));
    assert_eq!(ask(Fake(&["frozen", "old"]), "GET", path, &[LOGIN]).await.0, 503);
}
