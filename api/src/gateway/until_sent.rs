//! Tells a service when its response no longer takes memory.

use std::sync::Arc;

use http::Response;
use skep_proto::expiring_body::ExpiringBody;
use tokio_util::sync::DropGuard;
use tonic::body::Body;

/// A guard that a service puts in the extensions of a response. It is dropped when the response has
/// been sent or abandoned.
#[derive(Clone)]
pub struct UntilSent(pub Arc<DropGuard>);

/// Moves the [`UntilSent`] of a response into its body, which is dropped if the caller does not
/// read it.
pub(super) fn attach(mut response: Response<Body>) -> Response<Body> {
    let Some(guard) = response.extensions_mut().remove::<UntilSent>() else { return response };
    response.map(|body| Body::new(ExpiringBody::new(body, guard)))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http_body_util::{BodyExt as _, Full};
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test]
    async fn the_guard_lasts_as_long_as_the_body() {
        let sent = CancellationToken::new();
        let mut response = Response::new(Body::new(Full::new(Bytes::from("list"))));
        response.extensions_mut().insert(UntilSent(sent.clone().drop_guard().into()));
        let mut body = attach(response).into_body();
        let frame = body.frame().await.unwrap().unwrap();
        assert_eq!(frame.data_ref().unwrap(), "list");
        assert!(!sent.is_cancelled());
        drop(body);
        assert!(sent.is_cancelled());
    }
}
