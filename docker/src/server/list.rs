//! Answers with lists, which may have a hundred thousand objects.

use std::cell::Cell;

use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::{Extensions, StatusCode};
use http_body_util::BodyExt as _;
use serde::{Serialize, Serializer};
use tokio::task::spawn_blocking;

use super::{error::ApiError, reply::Json};

/// Objects that are written at once. Thousands take so long that the messages between managers would wait for the thread,
/// and the others would elect another leader.
const SHORT_LIST_MAX: usize = 200;

/// Answers with what `write` makes of a manager's objects.
pub async fn answer<T: Send + 'static>(
    found: tonic::Response<Vec<T>>,
    write: impl FnOnce(&[T]) -> Response + Send + 'static,
) -> Result<Response, ApiError> {
    let (_, objects, turn) = found.into_parts();
    if objects.len() <= SHORT_LIST_MAX {
        return Ok(write(&objects));
    }
    let guarded = move |text| Bytes::from_owner(Unsent { text, _turn: turn.clone() });
    let writing = spawn_blocking(move || {
        let response = write(&objects);
        response.map(|body| body.map_frame(move |frame| frame.map_data(&guarded))).into_response()
    });
    writing.await.map_err(|error| {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot write the list: {error}"))
    })
}

/// A manager makes only a few long lists at a time. One in this process counts a list until its extensions are dropped.
struct Unsent {
    text: Bytes,
    _turn: Extensions,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.text
    }
}

/// A list as JSON. Each value is made when it is written, because thousands of them would take more memory than their
/// text.
pub fn json<T: Serialize>(values: impl Iterator<Item = T>) -> Response {
    struct List<I>(Cell<Option<I>>);
    impl<I: Iterator<Item: Serialize>> Serialize for List<I> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_seq(self.0.take().into_iter().flatten())
        }
    }
    Json(List(Cell::new(Some(values)))).into_response()
}
