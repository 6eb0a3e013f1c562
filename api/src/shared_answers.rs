//! A layer that lets equal calls share one answer for a moment. It is for lists that read the whole
//! swarm, and that many callers repeat.

use std::{
    collections::HashMap,
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
    stream,
};
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, Limited, StreamBody};
use parking_lot::Mutex;
use tokio::time::sleep;
use tonic::{Status, body::Body};
use tower::{Service, ServiceExt as _};

/// How long after its call an answer is shared. Nodes report less often.
const AGE_MAX: Duration = Duration::from_secs(2);
const REQUEST_BYTES_MAX: usize = 1024;

/// The method, the request, and the version of the store.
type Key = (String, Bytes, u64);
type Answers = Arc<Mutex<HashMap<Key, Shared<BoxFuture<'static, Answer>>>>>;

/// A response that was read to its end.
#[derive(Clone, Default)]
struct Answer {
    headers: HeaderMap,
    data: Bytes,
    trailers: Option<HeaderMap>,
}

impl Answer {
    async fn read(response: Response<Body>) -> Answer {
        let (head, body) = response.into_parts();
        match body.collect().await {
            Ok(body) => {
                let trailers = body.trailers().cloned();
                Answer { headers: head.headers, data: body.to_bytes(), trailers }
            }
            Err(status) => Answer::of_error(status),
        }
    }

    fn of_error(status: Status) -> Answer {
        Answer { headers: status.into_http::<()>().into_parts().0.headers, ..Answer::default() }
    }

    fn into_response(self) -> Response<Body> {
        let body = self.trailers.map_or_else(Body::empty, |trailers| {
            let frames = [Frame::data(self.data), Frame::trailers(trailers)];
            Body::new(StreamBody::new(stream::iter(frames.map(Ok::<_, Status>))))
        });
        let mut response = Response::new(body);
        *response.headers_mut() = self.headers;
        response
    }
}

type Sharing = dyn Fn(&Request<Body>) -> Option<u64> + Send + Sync;

/// The layer around the service `S`. Cheap to clone.
#[derive(Clone)]
pub struct SharedAnswers<S> {
    sharing: Arc<Sharing>,
    answers: Answers,
    inner: S,
}

impl<S> SharedAnswers<S> {
    /// `sharing` returns the version of the store if a call may share its answer. No answer is
    /// shared across a write.
    pub fn new(
        sharing: impl Fn(&Request<Body>) -> Option<u64> + Send + Sync + 'static,
        inner: S,
    ) -> Self {
        SharedAnswers { sharing: Arc::new(sharing), answers: Answers::default(), inner }
    }
}

impl<S> Service<Request<Body>> for SharedAnswers<S>
where
    S: Service<
            Request<Body>,
            Response = Response<Body>,
            Error = Infallible,
            Future: Send + 'static,
        > + Clone
        + Send
        + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future =
        futures::future::Either<S::Future, BoxFuture<'static, Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Some(version) = (self.sharing)(&request) else {
            return self.inner.call(request).left_future();
        };
        let (answers, inner) = (self.answers.clone(), self.inner.clone());
        let answer = async move {
            let (head, body) = request.into_parts();
            let Ok(body) = Limited::new(body, REQUEST_BYTES_MAX).collect().await else {
                return Status::invalid_argument("the request is incomplete or too large")
                    .into_http();
            };
            let (method, body) = (head.uri.path().to_owned(), body.to_bytes());
            let request = Request::from_parts(head, Body::new(Full::new(body.clone())));
            let call = inner.oneshot(request).then(|Ok(response)| Answer::read(response));
            share(&answers, (method, body, version), call).await.into_response()
        };
        answer.map(Ok).boxed().right_future()
    }
}

/// Returns the answer of a recent call with this key, or else makes the call.
fn share(
    answers: &Answers,
    key: Key,
    call: impl Future<Output = Answer> + Send + 'static,
) -> Shared<BoxFuture<'static, Answer>> {
    let begin = || {
        let (answers, key) = (answers.clone(), key.clone());
        tokio::spawn(async move {
            sleep(AGE_MAX).await;
            answers.lock().remove(&key);
        });
        call.boxed().shared()
    };
    answers.lock().entry(key.clone()).or_insert_with(begin).clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_answer_is_shared_until_a_write_or_its_age_limit() {
        let answers = Answers::default();
        let ask = async |version, fresh: &'static str| {
            let call = async move { Answer { data: fresh.into(), ..Answer::default() } };
            share(&answers, ("/list".into(), Bytes::new(), version), call).await.data
        };

        assert_eq!([ask(1, "a").await, ask(1, "b").await, ask(2, "c").await], ["a", "a", "c"]);
        sleep(2 * AGE_MAX).await;

        assert!(answers.lock().is_empty());
        assert_eq!(ask(2, "d").await, "d");
    }
}
