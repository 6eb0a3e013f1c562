//! Holds back the end of a worker's streams when it would make the worker connect again, until
//! [`Admission`] has room.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use http_body::Frame;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;
use tonic::{Status, body::Body};

use super::admission::Admission;
use crate::gateway::is_leader_lost;

/// Delays the end of one worker's streams until the worker may reconnect. All streams of the
/// connection share it, because a worker reconnects as soon as the first of them ends.
pub(super) struct Dismissal {
    admission: Arc<Admission>,
    stop: CancellationToken,
    turn: OnceCell<()>,
}

impl Dismissal {
    /// Creates the state for one connection. After `stop` nothing is delayed.
    pub fn new(admission: Arc<Admission>, stop: CancellationToken) -> Arc<Dismissal> {
        Arc::new(Dismissal { admission, stop, turn: OnceCell::new() })
    }

    /// Wraps a response body. If it ends because the leader was lost, its trailers are delayed
    /// until the worker may reconnect.
    pub fn pace(self: Arc<Self>, body: Body) -> Body {
        Body::new(PacedBody { body, dismissal: self, held: None })
    }

    async fn hold(self: Arc<Self>, trailers: Frame<Bytes>) -> Frame<Bytes> {
        self.stop.run_until_cancelled(self.turn.get_or_init(|| self.admission.dismissal())).await;
        trailers
    }
}

struct PacedBody {
    body: Body,
    dismissal: Arc<Dismissal>,
    held: Option<BoxFuture<'static, Frame<Bytes>>>,
}

impl http_body::Body for PacedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(held) = &mut self.held {
                let trailers = ready!(held.poll_unpin(cx));
                self.held = None;
                return Poll::Ready(Some(Ok(trailers)));
            }
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) if frame.trailers_ref().is_some_and(is_leader_lost) => {
                    self.held = Some(self.dismissal.clone().hold(frame).boxed());
                }
                other => return Poll::Ready(other),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.held.is_none() && self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::{future::join_all, stream};
    use http::HeaderMap;
    use http_body_util::{BodyExt as _, StreamBody};
    use tokio::time::Instant;
    use tonic::Code;

    use super::*;

    /// Measures how long it takes until 1,000 workers have seen three streams each end with this
    /// code.
    async fn time_to_end(code: Code, stop: CancellationToken) -> Duration {
        let (admission, start) = (Arc::new(Admission::new()), Instant::now());
        let mut trailers = HeaderMap::new();
        Status::new(code, "why").add_header(&mut trailers).unwrap();
        let workers = (0..1_000).map(|_| Dismissal::new(admission.clone(), stop.clone()));
        let streams = workers.flat_map(|worker| std::iter::repeat_n(worker, 3)).map(|worker| {
            let frames =
                stream::iter([Ok::<Frame<Bytes>, Status>(Frame::trailers(trailers.clone()))]);
            worker.pace(Body::new(StreamBody::new(frames))).collect()
        });
        for ended in join_all(streams).await {
            assert_eq!(ended.unwrap().trailers(), Some(&trailers));
        }
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_loss_of_the_leader_waits_and_only_while_the_listener_runs() {
        let stop = CancellationToken::new();
        let cases =
            [(Code::Ok, 0), (Code::NotFound, 0), (Code::Unavailable, 1), (Code::Aborted, 1)];
        for (code, seconds) in cases {
            assert_eq!(
                time_to_end(code, stop.clone()).await,
                Duration::from_secs(seconds),
                "{code}"
            );
        }
        stop.cancel();
        assert_eq!(time_to_end(Code::Unavailable, stop).await, Duration::ZERO);
    }
}
