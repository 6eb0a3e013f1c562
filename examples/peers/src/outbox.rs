//! The bounded queue of messages to a peer, filled by the raft node and emptied by the current
//! stream.
//!
//! Messages are dropped during a backoff delay, because raft compensates for lost messages, and
//! they would be outdated by then.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{Stream, task::AtomicWaker};
use parking_lot::Mutex;
use skep_proto::raftpb;
use tokio_util::sync::CancellationToken;

use crate::wire::{Frame, Hello};

/// Maximum queued messages: several times what raft has in flight to a peer.
const MESSAGES_MAX: usize = 4096;
/// Maximum bytes of queued entries: forty of the largest proposals.
const BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum messages per frame.
const FRAME_MESSAGES_MAX: usize = 512;
/// Maximum bytes of entries per frame, unless a single message is larger.
const FRAME_BYTES_MAX: usize = 1024 * 1024;

#[derive(Default)]
struct Queue {
    messages: VecDeque<raftpb::Message>,
    bytes: usize,
    paused: bool,
}

/// The queue of one peer.
#[derive(Default)]
pub struct Outbox {
    queue: Mutex<Queue>,
    filled: AtomicWaker,
}

impl Outbox {
    /// Queues a message. Returns `false` if it was dropped.
    pub fn push(&self, message: raftpb::Message) -> bool {
        let bytes = weight(&message);
        {
            let mut queue = self.queue.lock();
            let full = queue.messages.len() >= MESSAGES_MAX || queue.bytes + bytes > BYTES_MAX;
            if full || queue.paused {
                return false;
            }
            queue.bytes += bytes;
            queue.messages.push_back(message);
        }
        self.filled.wake();
        true
    }

    /// Drops all queued messages, and new ones until [`resume`](Self::resume).
    pub fn pause(&self) {
        *self.queue.lock() = Queue { paused: true, ..Queue::default() };
    }

    /// Accepts messages again.
    pub fn resume(&self) {
        self.queue.lock().paused = false;
    }

    /// Resolves when a message is queued. For a single waiter.
    pub async fn filled(&self) {
        std::future::poll_fn(|cx| {
            self.filled.register(cx.waker());
            if self.queue.lock().messages.is_empty() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Takes messages for one frame, in order, and at least one.
    fn poll_frame(&self, cx: &mut Context<'_>) -> Poll<Vec<raftpb::Message>> {
        self.filled.register(cx.waker());
        let mut queue = self.queue.lock();
        if queue.messages.is_empty() {
            return Poll::Pending;
        }
        let (mut count, mut bytes) = (0, 0);
        for message in queue.messages.iter().take(FRAME_MESSAGES_MAX) {
            let weight = weight(message);
            if count > 0 && bytes + weight > FRAME_BYTES_MAX {
                break;
            }
            count += 1;
            bytes += weight;
        }
        queue.bytes -= bytes;
        Poll::Ready(queue.messages.drain(..count).collect())
    }
}

/// The size of a message: its entries, plus a constant for the other fields.
fn weight(message: &raftpb::Message) -> usize {
    const HEAD: usize = 64;
    let entries = message.entries.iter();
    HEAD + entries.map(|entry| 24 + entry.data.as_ref().map_or(0, |data| data.len())).sum::<usize>()
}

/// The frames of one stream: a greeting, then, after the peer has accepted, messages until the
/// stream is stopped.
pub struct Frames {
    outbox: Arc<Outbox>,
    hello: Option<Hello>,
    accepted: Pin<Box<dyn Future<Output = ()> + Send>>,
    is_accepted: bool,
}

impl Frames {
    /// A stream that takes no messages before `accepted`.
    pub fn new(outbox: Arc<Outbox>, hello: Hello, accepted: CancellationToken) -> Frames {
        let accepted = Box::pin(accepted.cancelled_owned());
        Frames { outbox, hello: Some(hello), accepted, is_accepted: false }
    }
}

impl Stream for Frames {
    type Item = Frame;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Frame>> {
        if let Some(hello) = self.hello.take() {
            return Poll::Ready(Some(Frame { hello: Some(hello), messages: Vec::new() }));
        }
        if !self.is_accepted {
            std::task::ready!(self.accepted.as_mut().poll(cx));
            self.is_accepted = true;
        }
        self.outbox.poll_frame(cx).map(|messages| Some(Frame { hello: None, messages }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(index: u64, bytes: usize) -> raftpb::Message {
        let entry = raftpb::Entry { data: Some(vec![0; bytes].into()), ..Default::default() };
        raftpb::Message { index: Some(index), entries: vec![entry], ..Default::default() }
    }

    fn take(outbox: &Outbox) -> Vec<u64> {
        let mut cx = Context::from_waker(std::task::Waker::noop());
        match outbox.poll_frame(&mut cx) {
            Poll::Ready(messages) => messages.iter().map(raftpb::Message::index).collect(),
            Poll::Pending => vec![],
        }
    }

    #[test]
    fn a_frame_has_queued_messages_up_to_its_limits() {
        let outbox = Outbox::default();
        for (index, bytes) in [(1, 10), (2, 10), (3, 2 * FRAME_BYTES_MAX), (4, 10)] {
            assert!(outbox.push(message(index, bytes)));
        }
        assert_eq!(take(&outbox), [1, 2]);
        assert_eq!(take(&outbox), [3]);
        assert_eq!(take(&outbox), [4]);
        assert!(take(&outbox).is_empty());
    }

    #[test]
    fn messages_beyond_the_limits_are_dropped() {
        let outbox = Outbox::default();
        for index in 0..MESSAGES_MAX as u64 {
            assert!(outbox.push(message(index, 0)));
        }
        assert!(!outbox.push(message(0, 0)));
        take(&outbox);
        assert!(outbox.push(message(1, BYTES_MAX / 2)));
        assert!(!outbox.push(message(2, BYTES_MAX / 2)));
        outbox.pause();
        assert!(!outbox.push(message(3, 0)));
        outbox.resume();
        assert!(outbox.push(message(4, BYTES_MAX / 2)));
        assert_eq!(take(&outbox), [4]);
    }
}
