//! The server as clients see it, with a manager behind it that only keeps what it is sent.

mod described;
mod description;
mod fields;
mod lookups;
mod manager;
mod newest;
mod paired;
mod pinned;
mod schema;
mod written;

use axum::{body::Body, extract::Request};
use http::Method;
use http_body_util::BodyExt as _;

use super::Server;

/// Asks for a path; gives the status and the whole body of the answer. A stream ends when it
/// breaks.
async fn ask(server: &Server, method: Method, path: &str, body: impl Into<Body>) -> (u16, String) {
    let request = Request::builder().method(method).uri(path).body(body.into()).unwrap();
    let Ok(response) = server.clone().answer(request).await;
    let status = response.status().as_u16();
    let mut body = response.into_body();
    let mut bytes = Vec::new();
    while let Some(Ok(frame)) = body.frame().await {
        bytes.extend(frame.into_data().unwrap_or_default());
    }
    (status, String::from_utf8(bytes).unwrap())
}
