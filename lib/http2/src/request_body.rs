//! The body of a request on its way from the connection to the handler, which may read it in
//! another task.
//!
//! The peer may send more only when the handler has read, so one window is the most that waits
//! here. A long body gets a larger window, because a window is also the most that arrives in a
//! round trip.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use http_body::Frame;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Status, body::Body};

use crate::{error::Code, frame::DEFAULT_WINDOW};

/// The window is opened again in steps of at least this size.
const WINDOW_STEP: u32 = DEFAULT_WINDOW / 2;
const LARGE_WINDOW: u32 = 1024 * 1024;
/// How many bodies of a connection have the large window at a time.
pub const LARGE_WINDOWS_MAX: usize = 4;

/// How a request ended.
#[derive(Clone, Copy)]
pub enum End {
    Complete,
    Cancelled,
    Broken,
}

#[derive(Default)]
struct Queue {
    unread: Vec<u8>,
    /// The part of the window that the peer has used.
    used: u32,
    large_window: Option<OwnedSemaphorePermit>,
    end: Option<End>,
    reader: Option<Waker>,
}

impl Queue {
    fn window(&self) -> u32 {
        if self.large_window.is_some() { LARGE_WINDOW } else { DEFAULT_WINDOW }
    }

    /// Returns how much of the flow control window to give back, once enough has been read.
    fn credit(&self) -> Option<u32> {
        Some(self.used - self.unread.len() as u32).filter(|read| *read >= WINDOW_STEP)
    }
}

/// A body and its sender. `on_credit` is woken when the sender has
/// [credit](BodySender::take_credit).
pub fn channel(on_credit: Waker) -> (BodySender, Body) {
    let queue = Arc::<Mutex<Queue>>::default();
    (BodySender(queue.clone()), Body::new(RequestBody { queue, on_credit }))
}

/// The sending half of a request body. If it is dropped before the end, the body fails.
pub struct BodySender(Arc<Mutex<Queue>>);

impl BodySender {
    /// Adds data that takes `size` of the window.
    pub fn send(&self, data: &[u8], size: u32) -> Result<(), Code> {
        self.change(|queue| {
            if queue.used + size > queue.window() {
                return Err(Code::FlowControl);
            }
            queue.used += size;
            queue.unread.extend_from_slice(data);
            Ok(())
        })
    }

    pub fn finish(self, end: End) {
        self.0.lock().end = Some(end);
    }

    /// Takes the credit to grant to the peer, if it is large enough to send a frame for it.
    /// It includes the step to the large window, if one of the connection's is free.
    pub fn take_credit(&self, large_windows: &Arc<Semaphore>) -> Option<u32> {
        let mut queue = self.0.lock();
        let (credit, window_before) = (queue.credit()?, queue.window());
        queue.used -= credit;
        if queue.large_window.is_none() {
            queue.large_window = large_windows.clone().try_acquire_owned().ok();
        }
        Some(credit + queue.window() - window_before)
    }

    fn change<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = self.0.lock();
        let (result, reader) = (change(&mut queue), queue.reader.take());
        drop(queue);
        if let Some(reader) = reader {
            reader.wake();
        }
        result
    }
}

impl Drop for BodySender {
    fn drop(&mut self) {
        self.change(|queue| *queue.end.get_or_insert(End::Broken));
    }
}

struct RequestBody {
    queue: Arc<Mutex<Queue>>,
    on_credit: Waker,
}

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut queue = self.queue.lock();
        if !queue.unread.is_empty() {
            let data = std::mem::take(&mut queue.unread);
            if queue.credit().is_some() {
                self.on_credit.wake_by_ref();
            }
            return Poll::Ready(Some(Ok(Frame::data(data.into()))));
        }
        let Some(end) = queue.end else {
            queue.reader = Some(cx.waker().clone());
            return Poll::Pending;
        };
        Poll::Ready(match end {
            End::Complete => None,
            End::Cancelled => Some(Err(Status::cancelled("the caller cancelled the call"))),
            End::Broken => Some(Err(Status::unavailable("the request ended early"))),
        })
    }
}
