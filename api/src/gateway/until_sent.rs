//! Tells a service when its response no longer takes memory.

use std::sync::Arc;

use bytes::Bytes;
use http::Response;
use http_body_util::BodyExt as _;
use tokio_util::sync::DropGuard;
use tonic::body::Body;

/// In the extensions of a response, it is dropped when the response was sent or given up.
#[derive(Clone)]
pub struct UntilSent(pub Arc<DropGuard>);

/// A server takes a message whole, long before its caller has read it.
struct GuardedData {
    data: Bytes,
    _guard: UntilSent,
}

impl AsRef<[u8]> for GuardedData {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// Moves the [`UntilSent`] of a response into its data.
pub(super) fn attach(mut response: Response<Body>) -> Response<Body> {
    let Some(guard) = response.extensions_mut().remove::<UntilSent>() else { return response };
    let guarded = move |data| Bytes::from_owner(GuardedData { data, _guard: guard.clone() });
    response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&guarded))))
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test]
    async fn the_guard_lasts_as_long_as_the_data() {
        let sent = CancellationToken::new();
        let mut response = Response::new(Body::new(Full::new(Bytes::from("list"))));
        response.extensions_mut().insert(UntilSent(sent.clone().drop_guard().into()));
        let frame = attach(response).into_body().frame().await.unwrap().unwrap();
        assert_eq!(frame.data_ref().unwrap(), "list");
        assert!(!sent.is_cancelled());
        drop(frame);
        assert!(sent.is_cancelled());
    }
}
