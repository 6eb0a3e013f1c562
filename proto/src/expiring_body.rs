//! A response body that is freed when its reader stalls.
//!
//! An HTTP server takes a frame whole, and keeps it until the client has read it. So a long answer
//! is handed over in small copies, and the rest stays here, where a timer can drop it.

use std::{
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf as _, Bytes};
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tonic::codegen::StdError;

/// An answer is dropped after one to two such intervals in which nothing of it was read.
pub const READ_CHECK_INTERVAL: Duration = Duration::from_secs(30);
const PIECE_BYTES: usize = 64 * 1024;

/// See the module. `G` is dropped with the answer.
pub struct ExpiringBody<B, G>(Arc<Mutex<Option<Unsent<B, G>>>>);

struct Unsent<B, G> {
    body: B,
    /// The rest of the current frame.
    rest: Bytes,
    was_read: bool,
    /// Taken from `body` so far. A short answer needs no timer.
    bytes: usize,
    _guard: G,
}

impl<B, G> ExpiringBody<B, G> {
    /// Wraps a body that does not wait for its data.
    pub fn new(body: B, guard: G) -> Self {
        let unsent = Unsent { body, rest: Bytes::new(), was_read: false, bytes: 0, _guard: guard };
        ExpiringBody(Arc::new(Mutex::new(Some(unsent))))
    }
}

async fn expire<B, G>(unsent: Weak<Mutex<Option<Unsent<B, G>>>>) {
    loop {
        tokio::time::sleep(READ_CHECK_INTERVAL).await;
        let Some(unsent) = unsent.upgrade() else { return };
        if unsent.lock().take_if(|unsent| !std::mem::take(&mut unsent.was_read)).is_some() {
            return;
        }
    }
}

impl<B, G> Body for ExpiringBody<B, G>
where
    B: Body<Data = Bytes, Error: Into<StdError>> + Unpin + Send + 'static,
    G: Send + 'static,
{
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        let mut unsent = self.0.lock();
        let Some(unsent) = unsent.as_mut() else {
            return Poll::Ready(Some(
                Err("the answer was dropped, because it was not read".into()),
            ));
        };
        unsent.was_read = true;

        // Take the next frame. Once the body is larger than one piece, start the task that drops it
        // if it is not read.
        if unsent.rest.is_empty() {
            let next = ready!(Pin::new(&mut unsent.body).poll_frame(cx));
            let data = next.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
            let bytes = data.map_or(0, Bytes::len);
            if unsent.bytes <= PIECE_BYTES && unsent.bytes + bytes > PIECE_BYTES {
                tokio::spawn(expire(Arc::downgrade(&self.0)));
            }
            unsent.bytes += bytes;
            match next {
                Some(Ok(frame)) if bytes > PIECE_BYTES => {
                    unsent.rest = frame.into_data().unwrap_or_default();
                }
                other => return Poll::Ready(other.map(|frame| frame.map_err(Into::into))),
            }
        }

        // Send a large frame piece by piece.
        let piece = Bytes::copy_from_slice(&unsent.rest[..unsent.rest.len().min(PIECE_BYTES)]);
        unsent.rest.advance(piece.len());
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn size_hint(&self) -> SizeHint {
        let unsent = self.0.lock();
        let size = unsent
            .as_ref()
            .and_then(|unsent| Some(unsent.body.size_hint().exact()? + unsent.rest.len() as u64));
        size.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt as _, Full, StreamBody};
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_reader_gets_everything_and_a_stalled_one_frees_the_answer() {
        let (text, guard) = (Bytes::from_iter((0..300_000).map(|n| n as u8)), Arc::new(()));
        let body = || ExpiringBody::new(Full::new(text.clone()), guard.clone());
        let (mut slow, mut stalled, mut read) = (body(), body(), Vec::new());
        assert_eq!(slow.size_hint().exact(), Some(300_000));
        let _unread = stalled.frame().await;
        while let Some(frame) = slow.frame().await {
            read.extend(frame.unwrap().into_data().unwrap());
            sleep(READ_CHECK_INTERVAL * 9 / 10).await;
        }
        assert_eq!(read, text);
        drop(slow);
        assert!(Arc::strong_count(&guard) == 1 && text.is_unique());
        assert!(stalled.frame().await.unwrap().is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_of_small_frames_expires_too() {
        let frame = || Ok::<_, StdError>(Frame::data(Bytes::from(vec![0; PIECE_BYTES / 2 + 1])));
        let frames =
            StreamBody::new(tonic::codegen::tokio_stream::iter(std::iter::repeat_with(frame)));
        let mut body = ExpiringBody::new(frames, ());
        for _ in 0..2 {
            body.frame().await.unwrap().unwrap();
        }
        sleep(3 * READ_CHECK_INTERVAL).await;
        assert!(body.frame().await.unwrap().is_err());
    }
}
