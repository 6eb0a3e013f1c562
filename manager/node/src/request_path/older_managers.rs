//! The layer that refuses what an older manager of the group would reveal, or get wrong. It runs on
//! the manager that is called, because the leader may be that older one.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{FutureExt as _, future::BoxFuture};
use http::{Request, Response};
use skep_access::{older_managers, rules::Rule};
use skep_api::routes;
use tonic::{Status, body::Body};
use tower::{Service, ServiceExt as _};

use super::messages::decode_request;
use crate::{access::Access, daemon::Daemon};

#[derive(Clone)]
pub(super) struct CheckVersions<S> {
    pub daemon: Arc<Daemon>,
    pub inner: S,
}

impl<S> Service<Request<Body>> for CheckVersions<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let inner = self.inner.clone();
        let access = older_managers::concerns(request.uri().path())
            .then(|| Access::of(&self.daemon))
            .flatten()
            .filter(|access| older_managers::exist(&access.store.view()));
        let Some(access) = access else { return inner.oneshot(request).boxed() };
        async move {
            match check(&access, &mut request).await {
                Ok(()) => inner.oneshot(request).await,
                Err(status) => Ok(status.into_http()),
            }
        }
        .boxed()
    }
}

async fn check(access: &Access, request: &mut Request<Body>) -> Result<(), Status> {
    let Some(route) = routes::route(request.uri().path()) else { return Ok(()) };
    let decoded = decode_request(request, route, Rule::of(route.method.path)).await?;
    decoded.map_or(Ok(()), |decoded| older_managers::check(&access.store.view(), &decoded))
}
