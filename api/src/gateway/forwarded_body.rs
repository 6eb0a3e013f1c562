//! The body of a forwarded response. Passes frames through, and adds a status if the connection
//! breaks.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::HeaderMap;
use http_body::{Frame, SizeHint};
use tonic::{Status, body::Body};

/// Ends with a status in the trailers if the connection to the leader breaks, or if the stream must
/// end. Otherwise the caller would only see a reset stream.
pub(super) struct ForwardedBody {
    /// `None` after the end.
    body: Option<Body>,
    path: &'static str,
    /// For streams: resolves with the status when the body must end.
    ended: Option<BoxFuture<'static, Status>>,
}

impl ForwardedBody {
    pub(super) fn new(
        body: Body,
        path: &'static str,
        ended: Option<BoxFuture<'static, Status>>,
    ) -> Self {
        Self { body: Some(body), path, ended }
    }

    /// Ends the body with this status.
    fn end(&mut self, status: &Status) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.body = None;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }
}

impl http_body::Body for ForwardedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let path = self.path;
        let Some(body) = self.body.as_mut() else { return Poll::Ready(None) };
        let polled = Pin::new(body).poll_frame(cx);
        if polled.is_pending()
            && let Some(ended) = self.ended.as_mut()
            && let Poll::Ready(why) = ended.as_mut().poll(cx)
        {
            return self.end(&why);
        }
        match std::task::ready!(polled) {
            Some(Err(error)) => self.end(&Status::unavailable(format!(
                "connection error: the connection to the leader broke during {path}: {}",
                error.message()
            ))),
            None => {
                self.body = None;
                Poll::Ready(None)
            }
            frame => Poll::Ready(frame),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(|| SizeHint::with_exact(0), Body::size_hint)
    }
}
