//! Calls to a service in this process whose messages are not encoded.
//!
//! Such a call is an HTTP request with the method's path and an empty body, so it passes the same
//! layers as any other. The request message travels in its extensions, as a [`DirectCall`], and the
//! response message in those of the response.

use std::{pin::Pin, sync::Arc};

use http::{Extensions, Method, Request, Response, Uri};
use tonic::{Status, body::Body, metadata::MetadataMap};
use tower::ServiceExt as _;

use super::Services;

type ResponseFuture = Pin<Box<dyn Future<Output = Response<Body>> + Send>>;

/// A handler with its request message. The innermost service takes it from the request's
/// extensions, and runs it in place of the encoded call.
#[derive(Clone)]
pub struct DirectCall(Arc<dyn Fn(Extensions) -> ResponseFuture + Send + Sync>);

impl DirectCall {
    /// Runs the handler. It sees the extensions of `request`, such as the caller.
    pub fn run(&self, request: Request<Body>) -> ResponseFuture {
        (self.0)(request.into_parts().0.extensions)
    }
}

/// Sends a call of `handler` through `services`.
pub(super) async fn call<Q, R, F>(
    services: Services,
    path: &'static str,
    message: Q,
    handler: impl Fn(tonic::Request<Q>) -> F + Send + Sync + 'static,
) -> Result<tonic::Response<R>, Status>
where
    Q: Clone + Send + Sync + 'static,
    R: Clone + Send + Sync + 'static,
    F: Future<Output = Result<tonic::Response<R>, Status>> + Send + 'static,
{
    let run = move |extensions| -> ResponseFuture {
        let answer =
            handler(tonic::Request::from_parts(MetadataMap::new(), extensions, message.clone()));
        Box::pin(async { answer.await.map_or_else(Status::into_http, into_http) })
    };
    let mut request = Request::new(Body::empty());
    *request.method_mut() = Method::POST;
    *request.uri_mut() = Uri::from_static(path);
    request.extensions_mut().insert(DirectCall(Arc::new(run)));
    from_http(services.oneshot(request).await?)
}

fn into_http<R: Clone + Send + Sync + 'static>(answer: tonic::Response<R>) -> Response<Body> {
    let (_, message, mut extensions) = answer.into_parts();
    extensions.insert(message);
    let mut response = Response::new(Body::empty());
    *response.extensions_mut() = extensions;
    response
}

fn from_http<R: Send + Sync + 'static>(
    response: Response<Body>,
) -> Result<tonic::Response<R>, Status> {
    let mut parts = response.into_parts().0;
    if let Some(status) = Status::from_header_map(&parts.headers) {
        return Err(status);
    }
    match parts.extensions.remove::<R>() {
        Some(message) => {
            Ok(tonic::Response::from_parts(MetadataMap::new(), message, parts.extensions))
        }
        None => Err(Status::unimplemented("these services do not run direct calls")),
    }
}
