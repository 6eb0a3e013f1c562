//! Answers with lists, which may have a hundred thousand objects.

use std::{cell::Cell, fmt::Display, mem::take, sync::Arc};

use axum::{
    body::Body,
    response::{IntoResponse as _, Response},
};
use futures::{StreamExt as _, stream};
use http::{StatusCode, header::CONTENT_TYPE};
use serde::{Serialize, Serializer};
use skep_proto::expiring_body::ExpiringBody;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::spawn_blocking,
    time::timeout,
};

use super::{error::ApiError, reply::Json};
use crate::backend::{ANSWER_TIMEOUT, FirstPage, Paged, Pages};

/// The longest list that is serialized on an async thread. Thousands of objects would delay the
/// heartbeats of workers.
const SHORT_LIST_MAX: usize = 200;

/// Like Go's JSON, a list ends with a newline.
const END: &[u8] = b"]\n";

/// Maximum number of concurrent lists of all tasks that are not made in pages. Each needs kilobytes
/// per task.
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
        let permit = timeout(ANSWER_TIMEOUT, self.0.clone().acquire_owned()).await;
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
    spawn_blocking(write).await.map_err(not_written)
}

/// Writes objects as JSON.
pub trait PageWriter<T>: Send + 'static {
    /// Adds the objects of a page that the client is to see.
    fn write(
        &mut self,
        page: Vec<T>,
        array: &mut Array,
    ) -> impl Future<Output = Result<(), ApiError>> + Send;
}

/// The text of a JSON array, which is taken in pieces.
pub struct Array {
    text: Vec<u8>,
    separator: Option<u8>,
}

impl Array {
    pub fn extend<T: Serialize>(
        &mut self,
        values: impl Iterator<Item = T>,
    ) -> Result<(), ApiError> {
        for value in values {
            self.text.extend(self.separator.replace(b','));
            serde_json::to_writer(&mut self.text, &value).map_err(not_written)?;
        }
        Ok(())
    }
}

/// Responds with a list whose later pages are made as the client reads them. After an error it has
/// no end, so no client takes it for complete.
pub async fn paged<T: Paged>(
    FirstPage { objects, rest }: FirstPage<T>,
    mut writer: impl PageWriter<T>,
) -> Result<Response, ApiError> {
    let mut array = Array { text: b"[".into(), separator: None };
    writer.write(objects, &mut array).await?;
    let first = take(&mut array.text);
    let body = match rest {
        None => Body::from([&first, END].concat()),
        Some(pages) => {
            let rest = stream::try_unfold(Unwritten { pages, writer, array }, next_piece);
            let pieces =
                stream::iter([Ok(first)]).chain(rest).chain(stream::iter([Ok(END.into())]));
            Body::from_stream(pieces)
        }
    };
    let body = Body::new(ExpiringBody::new(body, ()));
    Ok(([(CONTENT_TYPE, "application/json")], body).into_response())
}

/// The pages of a list that are still to be written.
struct Unwritten<T: Paged, W> {
    pages: Pages<T>,
    writer: W,
    array: Array,
}

async fn next_piece<T: Paged, W: PageWriter<T>>(
    Unwritten { mut pages, mut writer, mut array }: Unwritten<T, W>,
) -> Result<Option<(Vec<u8>, Unwritten<T, W>)>, ApiError> {
    let Some(page) = pages.next_page().await? else { return Ok(None) };
    writer.write(page, &mut array).await?;
    Ok(Some((take(&mut array.text), Unwritten { pages, writer, array })))
}

fn not_written(error: impl Display) -> ApiError {
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot write the list: {error}"))
}

/// A list as JSON. Each value is made when it is written, because thousands of them would take more
/// memory than their text.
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
