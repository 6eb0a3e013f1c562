//! The part of the distribution specification that is about pulls.

use std::{ops::Range, sync::Arc};

use axum::{
    body::Body,
    extract::Request,
    response::{IntoResponse as _, Response},
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use futures::TryStreamExt as _;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use skep_oci::{DOCUMENT_BYTES_MAX, manifest};
use skep_proto::skep::PullBlobRequest;
use tonic::{Code, Status};

use super::source::{Download, Managers};

const DIGEST_HEADER: &str = "docker-content-digest";

pub async fn answer(managers: Arc<dyn Managers>, request: Request) -> Response {
    let (head, _) = request.into_parts();
    let mut response = route(managers, &head.method, head.uri.path(), &head.headers).await;
    let version = HeaderValue::from_static("registry/2.0");
    response.headers_mut().insert("docker-distribution-api-version", version);
    response
}

async fn route(
    managers: Arc<dyn Managers>,
    method: &Method,
    path: &str,
    headers: &HeaderMap,
) -> Response {
    if ![Method::GET, Method::HEAD].contains(method) {
        let why = "this registry is read-only; use 'skep image push'";
        return error(StatusCode::METHOD_NOT_ALLOWED, "UNSUPPORTED", why);
    }
    let Some(token) = token(headers) else { return unauthorized() };
    if path.trim_end_matches('/') == "/v2" {
        return ([(header::CONTENT_TYPE, "application/json")], "{}").into_response();
    }
    let Some(request) = target(path, token) else {
        return error(StatusCode::NOT_FOUND, "UNSUPPORTED", "only manifests and blobs are served");
    };
    let (answered, unknown) = if request.is_manifest {
        (answer_manifest(managers, request).await, "MANIFEST_UNKNOWN")
    } else {
        let request = PullBlobRequest { is_head: method == Method::HEAD, ..request };
        (answer_blob(managers, request, headers).await, "BLOB_UNKNOWN")
    };
    answered.unwrap_or_else(|status| match status.code() {
        Code::PermissionDenied => unauthorized(),
        Code::NotFound => error(StatusCode::NOT_FOUND, unknown, status.message()),
        _ => error(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", status.message()),
    })
}

/// Answers a GET or HEAD request for a manifest. For HEAD, the HTTP server omits the body.
async fn answer_manifest(
    managers: Arc<dyn Managers>,
    request: PullBlobRequest,
) -> Result<Response, Status> {
    let download = Download::open(managers, request).await?;
    let (digest, size) = (download.blob.digest.clone(), download.blob.size_bytes);
    let text = download.until(size.min(DOCUMENT_BYTES_MAX)).try_collect::<Vec<_>>().await?.concat();
    let headers = [("content-type", manifest::media_type(&text)), (DIGEST_HEADER, digest)];
    Ok((headers, text).into_response())
}

async fn answer_blob(
    managers: Arc<dyn Managers>,
    request: PullBlobRequest,
    headers: &HeaderMap,
) -> Result<Response, Status> {
    let (is_head, asked) = (request.is_head, range(headers).filter(|_| !request.is_head));
    let Range { start, end } = asked.clone().unwrap_or(0..u64::MAX);
    let download = Download::open(managers, PullBlobRequest { offset: start, ..request }).await?;
    let size = download.blob.size_bytes;
    if asked.is_some() && start >= size {
        let range = [(header::CONTENT_RANGE, format!("bytes */{size}"))];
        return Ok((StatusCode::RANGE_NOT_SATISFIABLE, range).into_response());
    }
    let end = end.min(size);
    let headers = [
        ("content-type", "application/octet-stream".to_owned()),
        ("content-length", (end - start).to_string()),
        ("accept-ranges", "bytes".to_owned()),
        (DIGEST_HEADER, download.blob.digest.clone()),
    ];
    let body = if is_head { Body::empty() } else { Body::from_stream(download.until(end)) };
    if asked.is_none() {
        return Ok((headers, body).into_response());
    }
    let range = [(header::CONTENT_RANGE, format!("bytes {start}-{}/{size}", end - 1))];
    Ok((StatusCode::PARTIAL_CONTENT, headers, range, body).into_response())
}

/// Reads `/v2/REPOSITORY/manifests/REFERENCE` and `/v2/REPOSITORY/blobs/DIGEST`.
fn target(path: &str, token: String) -> Option<PullBlobRequest> {
    let (rest, reference) = path.strip_prefix("/v2/")?.rsplit_once('/')?;
    let (repository, kind) = rest.rsplit_once('/')?;
    ["manifests", "blobs"].contains(&kind).then(|| PullBlobRequest {
        repository: repository.to_owned(),
        reference: percent_encoding::percent_decode_str(reference).decode_utf8_lossy().into(),
        is_manifest: kind == "manifests",
        token,
        ..Default::default()
    })
}

/// Returns the password from the request's basic authentication. The user name is ignored.
fn token(headers: &HeaderMap) -> Option<String> {
    let (scheme, encoded) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let login = String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok()?;
    let (_, password) = login.split_once(':').filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    Some(password.to_owned())
}

/// Parses a `Range` header of the form `bytes=FIRST-` or `bytes=FIRST-LAST`. Other forms get the
/// whole blob, which HTTP allows.
fn range(headers: &HeaderMap) -> Option<Range<u64>> {
    let text = headers.get(header::RANGE)?.to_str().ok()?.strip_prefix("bytes=")?;
    let (first, last) = text.split_once('-')?;
    let end = if last.is_empty() { u64::MAX } else { last.parse::<u64>().ok()?.saturating_add(1) };
    Some(first.parse().ok()?..end).filter(|range| !range.is_empty())
}

fn unauthorized() -> Response {
    let mut response =
        error(StatusCode::UNAUTHORIZED, "UNAUTHORIZED", "the image's token is needed");
    let challenge = HeaderValue::from_static("Basic realm=\"skep\"");
    response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
    response
}

fn error(status: StatusCode, code: &str, message: &str) -> Response {
    let body = serde_json::json!({ "errors": [{ "code": code, "message": message }] });
    (status, axum::Json(body)).into_response()
}
