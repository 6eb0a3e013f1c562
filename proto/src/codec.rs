//! How gRPC messages are encoded and decoded: with small buffers, and long ones in a runner.

use std::{marker::PhantomData, sync::OnceLock};

use bytes::Buf as _;
use prost::Message;
use tonic::{
    Status,
    codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};
use tonic_prost::ProstCodec;

pub use crate::grpc::client::call_encoded;

/// Initial size of a call's buffer. It grows with the message. A stream keeps it until its end, and
/// a manager has two streams for each worker, so tonic's 8 KiB would be a quarter of a session's
/// memory.
const BUFFER_BYTES: usize = 256;
/// Encoded messages are sent at the latest when there are so many bytes; the same as tonic's.
const YIELD_BYTES: usize = 32 * 1024;
/// A larger message takes tens of milliseconds to encode or decode; a list of 100,000 tasks takes a
/// second.
const SHORT_MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Calls a function that keeps its thread busy for long.
pub type BlockingRunner = fn(&mut dyn FnMut());

static BLOCKING_RUNNER: OnceLock<BlockingRunner> = OnceLock::new();

/// Makes this process encode and decode long messages within `runner`, which lets other tasks run
/// meanwhile. Only the program knows whether its runtime allows that. The first call counts.
pub fn run_long_messages_with(runner: BlockingRunner) {
    BLOCKING_RUNNER.get_or_init(|| runner);
}

pub(crate) fn run(bytes: usize, work: &mut dyn FnMut()) {
    match BLOCKING_RUNNER.get() {
        Some(runner) if bytes > SHORT_MESSAGE_BYTES_MAX => runner(work),
        _ => work(),
    }
}

/// Encodes a message, and leaves it empty.
pub(crate) fn encode(message: &mut impl Message, buffer: &mut EncodeBuf<'_>) {
    let bytes = message.encoded_len();
    run(bytes, &mut || {
        buffer.reserve(bytes);
        message.encode_raw(buffer);
        // Freeing a long list takes as long again.
        message.clear();
    });
}

/// The codec for calls that are made without a generated client or server.
#[derive(Clone, Debug)]
pub struct SmallBufferCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for SmallBufferCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

pub(crate) fn buffers() -> BufferSettings {
    BufferSettings::new(BUFFER_BYTES, YIELD_BYTES)
}

impl<T, U> Codec for SmallBufferCodec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<T: Message, U> Encoder for SmallBufferCodec<T, U> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, mut message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        encode(&mut message, buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}

impl<T, U> Decoder for SmallBufferCodec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        let (mut decoder, mut decoded) = (ProstCodec::<T, U>::raw_decoder(buffers()), Ok(None));
        run(buffer.remaining(), &mut || decoded = decoder.decode(buffer));
        decoded
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}

#[cfg(test)]
mod tests {
    use std::{
        cell::Cell,
        pin::pin,
        task::{Context, Poll, Waker},
    };

    use tonic::{Streaming, codec::EncodeBody, codegen::tokio_stream};

    use super::*;

    thread_local!(static RUNS: Cell<usize> = const { Cell::new(0) });

    #[test]
    fn only_long_messages_are_encoded_and_decoded_in_the_runner() {
        run_long_messages_with(|work| {
            RUNS.set(RUNS.get() + 1);
            work();
        });
        for (bytes, runs) in [(1_000, 0), (SHORT_MESSAGE_BYTES_MAX + 1, 2)] {
            let (sent, codec) = ("x".repeat(bytes), SmallBufferCodec::<String, String>::default());
            let body = EncodeBody::new_client(
                codec.clone(),
                tokio_stream::once(Ok(sent.clone())),
                None,
                None,
            );
            let mut messages = Streaming::new_request(codec, body, None, Some(usize::MAX));
            let received = pin!(messages.message()).poll(&mut Context::from_waker(Waker::noop()));
            assert!(matches!(received, Poll::Ready(Ok(Some(text))) if text == sent));
            assert_eq!(RUNS.take(), runs);
        }
    }
}
