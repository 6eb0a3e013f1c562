//! Answers with lists, which may have a hundred thousand objects.

use std::{cell::Cell, sync::Arc};

use axum::{
    BoxError,
    body::Body,
    response::{IntoResponse as _, Response},
};
use futures::Stream;
use http::{StatusCode, header::CONTENT_TYPE};
use serde::{Serialize, Serializer};
use skep_proto::expiring_body::ExpiringBody;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::spawn_blocking,
    time::timeout,
};

use super::{error::ApiError, reply::Json};
use crate::backend::ANSWER_TIME_MAX;

/// The longest list that is serialized on an async thread. Thousands of objects would delay the heartbeats of workers.
const SHORT_LIST_MAX: usize = 200;

/// Maximum number of concurrent lists of all tasks that are not made in pages. Each needs kilobytes per task.
const PERMITS: usize = 2;

/// Limits the number of concurrent lists of all tasks.
#[derive(Clone)]
pub struct Permits(Arc<Semaphore>);

impl Permits {
    pub fn new() -> Permits {
        Permits(Arc::new(Semaphore::new(PERMITS)))
    }

    /// Waits for a permit.
    pub async fn take(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let permit = timeout(ANSWER_TIME_MAX, self.0.clone().acquire_owned()).await;
        permit.ok().and_then(Result::ok).ok_or_else(|| {
            let text =
                "too many clients ask for all tasks; try again, or filter by service or node";
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text)
        })
    }
}

/// Responds with the objects, serialized by `write`.
pub async fn answer<T: Send + 'static>(
    found: tonic::Response<Vec<T>>,
    write: impl FnOnce(&[T]) -> Response + Send + 'static,
) -> Result<Response, ApiError> {
    let (_, objects, permit) = found.into_parts();
    let is_short = objects.len() <= SHORT_LIST_MAX;
    // A manager in this process counts the list until its extensions are dropped.
    let write = move || write(&objects).map(|body| Body::new(ExpiringBody::new(body, permit)));
    if is_short {
        return Ok(write());
    }
    spawn_blocking(write).await.map_err(|error| {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot write the list: {error}"))
    })
}

/// Responds with JSON that is made as the client reads it.
pub fn streamed(
    pieces: impl Stream<Item = Result<Vec<u8>, BoxError>> + Send + 'static,
) -> Response {
    let body = Body::new(ExpiringBody::new(Body::from_stream(pieces), ()));
    ([(CONTENT_TYPE, "application/json")], body).into_response()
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

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_without_a_permit_is_told_to_try_again() {
        let permits = Permits::new();
        let taken = futures::future::join_all((0..PERMITS).map(|_| permits.take())).await;
        let refusal = permits.take().await.unwrap_err().into_response();
        assert_eq!(refusal.status(), StatusCode::SERVICE_UNAVAILABLE);
        drop(taken);
        assert!(permits.take().await.is_ok());
    }

    #[tokio::test]
    async fn a_long_list_counts_for_the_manager_until_its_body_is_dropped() {
        let (numbers, permit) = (Vec::from_iter(0..=SHORT_LIST_MAX), Arc::new(()));
        let mut found = tonic::Response::new(numbers.clone());
        found.extensions_mut().insert(permit.clone());
        let response = answer(found, |numbers| json(numbers.iter())).await.unwrap();
        let mut body = response.into_body();
        let text = body.frame().await.unwrap().unwrap().into_data().unwrap();
        assert_eq!(serde_json::from_slice::<Vec<usize>>(&text).unwrap(), numbers);
        assert_eq!(Arc::strong_count(&permit), 2);
        drop(body);
        assert_eq!(Arc::strong_count(&permit), 1);
    }
}
