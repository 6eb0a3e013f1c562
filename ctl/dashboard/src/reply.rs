//! Responses of the API.

use std::{convert::Infallible, sync::Arc};

use axum::{
    Json,
    body::Body,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use http::{StatusCode, header};
use serde_json::json;
use tokio::sync::Semaphore;

/// The status and the message with which a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal(pub StatusCode, pub &'static str);

pub const READ_ONLY: Refusal = Refusal(StatusCode::FORBIDDEN, "this dashboard is read-only");

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        (self.0, Json(json!({ "error": self.1 }))).into_response()
    }
}

/// Server-sent events. Each stream takes one of `permits` until it ends.
pub fn event_stream(
    permits: &Arc<Semaphore>,
    frames: impl Stream<Item = Bytes> + Send + 'static,
) -> Response {
    let Ok(permit) = Arc::clone(permits).try_acquire_owned() else {
        let why = "too many pages are open; close some";
        return Refusal(StatusCode::SERVICE_UNAVAILABLE, why).into_response();
    };
    let frames = frames.map(move |frame| {
        let _permit = &permit;
        Ok::<_, Infallible>(frame)
    });
    ([(header::CONTENT_TYPE, "text/event-stream")], Body::from_stream(frames)).into_response()
}
