//! The layer that logs each call that may change something, with its entrance and its result.

use std::task::{Context, Poll};

use futures::{FutureExt as _, TryFutureExt as _, future::BoxFuture};
use http::{Request, Response};
use skep_api::routes;
use skep_client::entrance::Entrance;
use tonic::{Code, Status, body::Body};
use tower::Service;
use tracing::{Level, debug, enabled};

#[derive(Clone)]
pub(super) struct LogCalls<S>(pub S);

impl<S> Service<Request<Body>> for LogCalls<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Future: Send + 'static>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let route = enabled!(Level::DEBUG).then(|| routes::route(request.uri().path())).flatten();
        let Some(route) = route.filter(|route| !route.is_read()) else {
            return self.0.call(request).boxed();
        };
        let entrance = request.extensions().get::<Entrance>().map(Entrance::to_string);
        let log = move |response: &Response<Body>| {
            // A call that fails before its first message has the status in the headers.
            let result = Status::from_header_map(response.headers()).map_or(Code::Ok, |s| s.code());
            debug!(entrance, method = route.method.path, ?result, "write request answered");
        };
        self.0.call(request).inspect_ok(log).boxed()
    }
}
