//! The frames of a stream to a Skep peer. They are taken from the outbox when the connection is
//! ready, so that messages that accumulate meanwhile are sent together.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{
            AtomicBool, AtomicU32, AtomicU64,
            Ordering::{Acquire, Relaxed, Release},
        },
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::{Stream, task::AtomicWaker};
use parking_lot::Mutex;
use skep_proto::skep::RaftFrame;
use tokio::{sync::Notify, time::Instant};

use super::outbox::Outbox;

/// Maximum messages per frame.
const FRAME_MESSAGES_MAX: usize = 512;
/// Maximum entry bytes per frame, unless a single message has more.
const FRAME_BYTES_MAX: usize = 1024 * 1024;
/// Delay between acknowledgement requests, which only show that the peer is alive.
const ACK_INTERVAL: Duration = Duration::from_millis(500);
/// Until this many frames were sent, the next acknowledgement request waits for `ACK_INTERVAL_MAX`,
/// so that the rare heartbeats of an idle group do not cost an acknowledgement each.
const ACK_FRAMES: u32 = 5;
const ACK_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// State shared by the sender's task and the frames of its stream.
pub(super) struct Link {
    accepted: AtomicBool,
    on_accept: AtomicWaker,
    asked: AtomicU64,
    acknowledged: AtomicU64,
    asked_at: Mutex<Instant>,
    /// The number of frames sent since the last acknowledgement request.
    frames: AtomicU32,
    /// Notified whenever an acknowledgement is requested.
    pub on_ask: Notify,
}

impl Link {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            accepted: AtomicBool::new(false),
            on_accept: AtomicWaker::new(),
            asked: AtomicU64::new(0),
            acknowledged: AtomicU64::new(0),
            asked_at: Mutex::new(Instant::now()),
            frames: AtomicU32::new(0),
            on_ask: Notify::new(),
        })
    }

    /// Records that the peer supports the service, which lets messages be sent.
    pub fn accept(&self) {
        self.accepted.store(true, Release);
        self.on_accept.wake();
    }

    pub fn acknowledge(&self, ack: u64) {
        self.acknowledged.fetch_max(ack, Relaxed);
    }

    /// Returns whether the peer has yet to send an acknowledgement that was requested.
    pub fn is_owed(&self) -> bool {
        self.asked.load(Relaxed) > self.acknowledged.load(Relaxed)
    }

    /// Returns how long the requested acknowledgement has been outstanding; zero if none is.
    pub fn owed_for(&self, now: Instant) -> Duration {
        if !self.is_owed() {
            return Duration::ZERO;
        }
        now.saturating_duration_since(*self.asked_at.lock())
    }

    /// Returns the acknowledgement number to request with the next frame; 0 for none.
    fn ask(&self, now: Instant) -> u64 {
        let (asked, earlier_frames) = (self.asked.load(Relaxed), self.frames.fetch_add(1, Relaxed));
        if self.is_owed() {
            return 0;
        }
        let mut asked_at = self.asked_at.lock();
        let interval =
            if earlier_frames < ACK_FRAMES - 1 { ACK_INTERVAL_MAX } else { ACK_INTERVAL };
        if asked > 0 && now.saturating_duration_since(*asked_at) < interval {
            return 0;
        }
        *asked_at = now;
        self.frames.store(0, Relaxed);
        self.asked.store(asked + 1, Relaxed);
        self.on_ask.notify_one();
        asked + 1
    }
}

/// The frames of a stream. When dropped, messages that were not taken stay in the outbox.
pub(super) struct Frames {
    outbox: Arc<Outbox>,
    link: Arc<Link>,
    greeted: bool,
}

impl Frames {
    pub fn new(outbox: Arc<Outbox>, link: Arc<Link>) -> Self {
        Self { outbox, link, greeted: false }
    }
}

impl Stream for Frames {
    type Item = RaftFrame;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<RaftFrame>> {
        if !self.greeted {
            self.greeted = true;
            let ack = self.link.ask(Instant::now());
            return Poll::Ready(Some(RaftFrame { messages: Vec::new(), ack }));
        }
        if !self.link.accepted.load(Acquire) {
            self.link.on_accept.register(cx.waker());
            if !self.link.accepted.load(Acquire) {
                return Poll::Pending;
            }
        }
        let batch = ready!(self.outbox.poll_batch(cx, FRAME_MESSAGES_MAX, FRAME_BYTES_MAX));
        Poll::Ready(
            batch.map(|messages| RaftFrame { messages, ack: self.link.ask(Instant::now()) }),
        )
    }
}
