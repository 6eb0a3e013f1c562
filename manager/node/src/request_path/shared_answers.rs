//! Lets callers share the answer to a list that reads the whole swarm, if they accept a recent one.
//!
//! Each user of the dashboard repeats these lists. The layer comes after the authorization, so each
//! still gets only their part. No answer is shared across a write to the store.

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
use skep_client::channel::ACCEPTS_RECENT;
use tokio::time::sleep;
use tonic::{Status, body::Body};
use tower::{Service, ServiceExt as _};

use crate::daemon::{Daemon, State};

/// The answers of these methods do not depend on the caller.
const METHODS: [&str; 5] = [
    "/skep.v1.Certificates/ListCertificates",
    "/skep.v1.Diagnosis/Diagnose",
    "/skep.v1.Diagnosis/ListServiceHealth",
    "/skep.v1.LocalVolumes/ListLocalVolumes",
    "/skep.v1.Stats/GetUsage",
];
/// How long after its call an answer is shared. Nodes report less often.
const AGE_MAX: Duration = Duration::from_secs(2);
const REQUEST_BYTES_MAX: usize = 1024;

/// The method, the request, and the version of the store.
type Key = (&'static str, Bytes, u64);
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

#[derive(Clone)]
pub(super) struct SharedAnswers<S> {
    daemon: Arc<Daemon>,
    answers: Answers,
    inner: S,
}

impl<S> SharedAnswers<S> {
    pub fn new(daemon: Arc<Daemon>, inner: S) -> SharedAnswers<S> {
        SharedAnswers { daemon, answers: Answers::default(), inner }
    }

    /// Returns the method and the version of the store, if the call may share its answer.
    fn sharing(&self, request: &Request<Body>) -> Option<(&'static str, u64)> {
        request.headers().get(ACCEPTS_RECENT)?;
        let method = METHODS.into_iter().find(|method| *method == request.uri().path())?;
        let State::Active(node) = self.daemon.state() else { return None };
        Some((method, node.manager()?.view().version()))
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
        let Some((method, version)) = self.sharing(&request) else {
            return self.inner.call(request).left_future();
        };
        let (answers, inner) = (self.answers.clone(), self.inner.clone());
        let answer = async move {
            let (head, body) = request.into_parts();
            let Ok(body) = Limited::new(body, REQUEST_BYTES_MAX).collect().await else {
                return Status::invalid_argument("the request is incomplete or too large")
                    .into_http();
            };
            let body = body.to_bytes();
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
            share(&answers, (METHODS[0], Bytes::new(), version), call).await.data
        };

        assert_eq!([ask(1, "a").await, ask(1, "b").await, ask(2, "c").await], ["a", "a", "c"]);
        sleep(2 * AGE_MAX).await;

        assert!(answers.lock().is_empty());
        assert_eq!(ask(2, "d").await, "d");
    }
}
