//! One stream: passes the request to its handler, and sends the response as the peer accepts it.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker, ready},
};

use bytes::Bytes;
use futures::task::AtomicWaker;
use http_body::Body as _;
use tokio::sync::Semaphore;
use tonic::body::Body;

use crate::{
    ResponseFuture,
    error::Code,
    output::{Output, SendWindow},
    request_body::{self, BodySender, End},
};

/// Steps of a call before the next call has its turn: enough for the head, the message and the
/// trailers of a response.
const STEPS_PER_TURN: usize = 4;

/// Each call has its own waker, so that a heartbeat does not poll the streams beside it.
struct CallWaker {
    is_woken: AtomicBool,
    connection: Arc<AtomicWaker>,
}

impl Wake for CallWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, SeqCst);
        self.connection.wake();
    }
}

enum Progress {
    Handling(ResponseFuture),
    Sending(Body),
    Ended,
}

pub struct Call {
    pub stream: u32,
    pub window: SendWindow,
    /// `None` after the end of the request.
    request: Option<BodySender>,
    progress: Progress,
    /// Data of the response that waits for room.
    unsent: Bytes,
    waker: Arc<CallWaker>,
}

impl Call {
    /// Starts a call, which wakes `connection` when it has work.
    pub fn start(
        stream: u32,
        window: SendWindow,
        connection: Arc<AtomicWaker>,
        handle: impl FnOnce(Body) -> ResponseFuture,
    ) -> Call {
        let waker = Arc::new(CallWaker { is_woken: AtomicBool::new(true), connection });
        let (request, body) = request_body::channel(waker.clone().into());
        let progress = Progress::Handling(handle(body));
        Call { stream, window, request: Some(request), progress, unsent: Bytes::new(), waker }
    }

    /// Takes more of the request. After an error the stream must be reset.
    pub fn receive(&mut self, data: &[u8], size: u32, is_last: bool) -> Result<(), Code> {
        self.request.as_ref().ok_or(Code::StreamClosed)?.send(data, size)?;
        if let Some(request) = self.request.take_if(|_| is_last) {
            request.finish(End::Complete);
        }
        // Padding is returned as credit without being read.
        self.waker.is_woken.store(true, SeqCst);
        Ok(())
    }

    /// Ends a call that the peer has reset. The handler still gets what came before, such as the
    /// last lines of a log.
    pub fn cancel(mut self) {
        let Some(request) = self.request.take() else { return };
        request.finish(End::Cancelled);
        if let Progress::Handling(response) = &mut self.progress {
            // The response is no longer needed.
            let _ = response.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        }
    }

    pub fn has_work(&self, output: &Output) -> bool {
        self.waker.is_woken.load(SeqCst) || !self.unsent.is_empty() && output.room(self.window) > 0
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.progress, Progress::Ended)
    }

    /// Runs the call for one turn.
    pub fn run(&mut self, output: &mut Output, large_windows: &Arc<Semaphore>) {
        self.waker.is_woken.store(false, SeqCst);
        if let Some(credit) = self.request.as_ref().and_then(|body| body.take_credit(large_windows))
        {
            output.window_update(self.stream, credit);
        }
        let waker = Waker::from(self.waker.clone());
        let mut cx = Context::from_waker(&waker);
        if (0..STEPS_PER_TURN).all(|_| self.step(&mut cx, output).is_ready()) {
            self.waker.is_woken.store(true, SeqCst);
        }
    }

    /// Pending if there is nothing to do.
    fn step(&mut self, cx: &mut Context<'_>, output: &mut Output) -> Poll<()> {
        match &mut self.progress {
            Progress::Ended => return Poll::Pending,
            Progress::Handling(response) => {
                let (head, body) = ready!(response.as_mut().poll(cx)).into_parts();
                let is_empty = body.is_end_stream();
                output.headers(self.stream, Some(head.status), &head.headers, is_empty);
                self.progress = Progress::Sending(body);
                if is_empty {
                    self.end(output);
                }
            }
            Progress::Sending(body) if self.unsent.is_empty() => {
                match ready!(Pin::new(body).poll_frame(cx)).transpose() {
                    Ok(frame) => self.take(frame, output),
                    Err(_) => {
                        output.reset(self.stream, Code::Internal);
                        self.progress = Progress::Ended;
                    }
                }
            }
            Progress::Sending(_) if output.room(self.window) == 0 => return Poll::Pending,
            Progress::Sending(_) => output.data(self.stream, &mut self.window, &mut self.unsent),
        }
        Poll::Ready(())
    }

    /// Takes the next part of the response, or its end.
    fn take(&mut self, frame: Option<http_body::Frame<Bytes>>, output: &mut Output) {
        let trailers = match frame.map(http_body::Frame::into_data) {
            Some(Ok(data)) => {
                self.unsent = data;
                return;
            }
            Some(Err(frame)) => frame.into_trailers().ok(),
            None => None,
        };
        match trailers {
            Some(trailers) => output.headers(self.stream, None, &trailers, true),
            None => output.end(self.stream),
        }
        self.end(output);
    }

    /// Ends the call once the response is complete. If the request is unfinished, the stream is
    /// reset, so that the peer stops sending it (RFC 9113, section 8.1).
    fn end(&mut self, output: &mut Output) {
        if self.request.is_some() {
            output.reset(self.stream, Code::NoError);
        }
        self.progress = Progress::Ended;
    }
}
