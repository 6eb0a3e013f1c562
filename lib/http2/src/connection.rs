//! The protocol of a connection, without a socket or a clock: takes bytes, runs calls, and fills
//! its [`Output`].

use std::sync::Arc;

use futures::task::AtomicWaker;
use http::Request;
use tokio::sync::Semaphore;
use tonic::body::Body;

use crate::{
    Limits, ResponseFuture,
    call::Call,
    error::{Code, ProtocolError},
    frame::{self, DEFAULT_WINDOW, Frame, HEADER_BYTES, PREFACE, U31_MAX, setting},
    head::Head,
    hpack,
    output::{Output, SendWindow},
    request_body::LARGE_WINDOWS_MAX,
};

/// The flow control window of the connection. It is replenished as data arrives, whether or not a
/// handler reads it: the windows of the streams bound the memory, and an unread stream cannot block
/// a heartbeat.
const WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// The limit on how far stream resets may outnumber finished calls. A reset frees a place at once,
/// so without a bound a peer could start calls faster than they are served (CVE-2023-44487).
const RESETS_MAX: u32 = 1024;
/// The answer to this ping shows that the peer knows of the shutdown.
const SHUTDOWN_PING: [u8; 8] = *b"shutdown";

/// The input that the peer must send next.
enum Expected {
    Preface,
    Settings,
    AnyFrame,
    Continuation(Box<HeaderBlock>),
}

/// Headers that come in several frames.
struct HeaderBlock {
    stream: u32,
    ends_stream: bool,
    bytes: Vec<u8>,
    frames: usize,
}

/// A shutdown takes a round trip, so that calls on their way are still served (RFC 9113, section
/// 6.8).
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shutdown {
    NotBegun,
    Announced,
    Confirmed,
}

pub struct Connection<H> {
    pub output: Output,
    /// Woken when a call has work.
    pub waker: Arc<AtomicWaker>,
    pub limits: Limits,
    handler: H,
    expected: Expected,
    /// The beginning of a frame whose rest has not arrived.
    partial: Vec<u8>,
    decoder: hpack::Decoder,
    /// The calls, in the order in which they are polled next.
    calls: Vec<Call>,
    /// The highest stream that the peer has opened.
    last_stream: u32,
    /// The send window of a new stream.
    stream_window: u32,
    /// The part of the connection's window that the peer has used.
    window_used: u32,
    /// Permits for request bodies to use the large window.
    large_windows: Arc<Semaphore>,
    /// Streams that were reset, less the calls that have ended since.
    resets: u32,
    shutdown: Shutdown,
}

impl<H: FnMut(Request<Body>) -> ResponseFuture> Connection<H> {
    pub fn new(limits: Limits, handler: H) -> Self {
        let mut output = Output::new();
        output.settings(&[
            (setting::HEADER_TABLE_SIZE, hpack::TABLE_BYTES),
            (setting::MAX_CONCURRENT_STREAMS, limits.streams),
            (setting::MAX_HEADER_LIST_SIZE, limits.header_list_bytes),
        ]);
        output.window_update(0, WINDOW_BYTES - DEFAULT_WINDOW);
        Connection {
            output,
            waker: Arc::default(),
            limits,
            handler,
            expected: Expected::Preface,
            partial: Vec::new(),
            decoder: hpack::Decoder::new(),
            calls: Vec::new(),
            last_stream: 0,
            stream_window: DEFAULT_WINDOW,
            window_used: 0,
            large_windows: Arc::new(Semaphore::new(LARGE_WINDOWS_MAX)),
            resets: 0,
            shutdown: Shutdown::NotBegun,
        }
    }

    /// Takes bytes from the peer. An error is final, and the output tells the peer of it.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<(), ProtocolError> {
        let mut joined = std::mem::take(&mut self.partial);
        let mut input = bytes;
        if !joined.is_empty() {
            joined.extend_from_slice(bytes);
            input = &joined;
        }
        self.take_frames(&mut input)
            .inspect_err(|error| self.output.go_away(self.last_stream, error.code, error.reason))?;
        let is_same_frame = input.len() > bytes.len();
        self.partial = if is_same_frame { joined } else { input.to_vec() };
        Ok(())
    }

    /// Whether [`run_calls`](Self::run_calls) would do something.
    pub fn has_work(&self) -> bool {
        self.output.takes_responses() && self.calls.iter().any(|call| call.has_work(&self.output))
    }

    /// Gives each call that has work a turn, while the output has room.
    pub fn run_calls(&mut self) {
        let mut first_next_time = 0;
        for (index, call) in self.calls.iter_mut().enumerate() {
            if self.output.takes_responses() && call.has_work(&self.output) {
                call.run(&mut self.output, &self.large_windows);
                first_next_time = index + 1;
            }
        }
        self.calls.rotate_left(first_next_time);
        let open = self.calls.len();
        self.calls.retain(|call| !call.has_ended());
        self.resets = self.resets.saturating_sub((open - self.calls.len()) as u32);
    }

    /// Asks the peer to start no more calls.
    pub fn shut_down(&mut self) {
        if self.shutdown == Shutdown::NotBegun {
            self.shutdown = Shutdown::Announced;
            self.output.go_away(U31_MAX, Code::NoError, "");
            self.output.ping(SHUTDOWN_PING);
        }
    }

    /// Returns whether the shutdown is confirmed, so that no new call can arrive, and all calls
    /// have ended.
    pub fn has_shut_down(&self) -> bool {
        self.shutdown == Shutdown::Confirmed && self.calls.is_empty()
    }

    fn take_frames(&mut self, input: &mut &[u8]) -> Result<(), ProtocolError> {
        if let Expected::Preface = self.expected {
            match input.strip_prefix(PREFACE) {
                Some(rest) => (*input, self.expected) = (rest, Expected::Settings),
                None if PREFACE.starts_with(input) => return Ok(()),
                None => return Err(Code::Protocol.because("the preface is missing")),
            }
        }
        while let Some(frame) = frame::take(input)? {
            match (std::mem::replace(&mut self.expected, Expected::AnyFrame), frame) {
                (Expected::AnyFrame, frame)
                | (Expected::Settings, frame @ Frame::Settings { .. }) => {
                    self.frame(frame)?;
                }
                (
                    Expected::Continuation(block),
                    Frame::Continuation { stream, fragment, is_last },
                ) if stream == block.stream => {
                    self.continuation(block, fragment, is_last)?;
                }
                _ => return Err(out_of_order()),
            }
        }
        Ok(())
    }

    fn frame(&mut self, frame: Frame<'_>) -> Result<(), ProtocolError> {
        match frame {
            Frame::Headers { stream, fragment, is_last: true, ends_stream } => {
                self.headers(stream, fragment, ends_stream)?;
            }
            Frame::Headers { stream, fragment, is_last: false, ends_stream } => {
                let block = HeaderBlock { stream, ends_stream, bytes: Vec::new(), frames: 0 };
                self.continuation(Box::new(block), fragment, false)?;
            }
            Frame::Continuation { .. } => return Err(out_of_order()),
            Frame::Data { stream, data, size, ends_stream } => {
                self.window_used += size;
                if self.window_used >= WINDOW_BYTES / 2 {
                    self.output.window_update(0, std::mem::take(&mut self.window_used));
                }
                self.with_call(stream, |call| call.receive(data, size, ends_stream))?;
            }
            Frame::Reset { stream } => {
                if let Some(index) = self.find(stream)? {
                    self.calls.remove(index).cancel();
                    self.count_reset()?;
                }
            }
            Frame::Settings { stream_window } => self.settings(stream_window)?,
            Frame::WindowUpdate { stream: 0, increment } => {
                self.output.window.add(increment.into())?
            }
            Frame::WindowUpdate { stream, increment } => {
                self.with_call(stream, |call| {
                    call.window.add(increment.into()).map_err(|e| e.code)
                })?;
            }
            Frame::Ping(payload) => self.output.ping_ack(payload),
            Frame::PingAck(SHUTDOWN_PING) if self.shutdown == Shutdown::Announced => {
                self.shutdown = Shutdown::Confirmed;
                self.output.go_away(self.last_stream, Code::NoError, "");
            }
            Frame::PingAck(_) | Frame::Ignored => {}
        }
        Ok(())
    }

    fn settings(&mut self, stream_window: Option<u32>) -> Result<(), ProtocolError> {
        if let Some(new) = stream_window {
            let change = i64::from(new) - i64::from(self.stream_window);
            self.calls.iter_mut().try_for_each(|call| call.window.add(change))?;
            self.stream_window = new;
        }
        self.output.settings_ack();
        Ok(())
    }

    fn continuation(
        &mut self,
        mut block: Box<HeaderBlock>,
        fragment: &[u8],
        is_last: bool,
    ) -> Result<(), ProtocolError> {
        block.bytes.extend_from_slice(fragment);
        block.frames += 1;
        // Empty frames count too, so that every block has an end.
        if block.bytes.len() + block.frames * HEADER_BYTES > self.limits.header_list_bytes as usize
        {
            return Err(hpack::too_large());
        }
        if is_last {
            return self.headers(block.stream, &block.bytes, block.ends_stream);
        }
        self.expected = Expected::Continuation(block);
        Ok(())
    }

    fn headers(
        &mut self,
        stream: u32,
        block: &[u8],
        ends_stream: bool,
    ) -> Result<(), ProtocolError> {
        let mut head = Head::default();
        let bytes_max = self.limits.header_list_bytes as usize;
        self.decoder.decode(block, bytes_max, |name, value| head.add(name, value))?;
        if is_of_client(stream) && stream > self.last_stream {
            self.last_stream = stream;
            if let Err(code) = self.start(stream, head) {
                self.output.reset(stream, code);
                self.count_reset()?;
            }
        } else if !ends_stream {
            return self.with_call(stream, |_| Err(Code::Protocol));
        }
        // gRPC has no use for the trailers of a request: they only end it.
        if ends_stream { self.with_call(stream, |call| call.receive(&[], 0, true)) } else { Ok(()) }
    }

    fn start(&mut self, stream: u32, head: Head) -> Result<(), Code> {
        if self.shutdown == Shutdown::Confirmed || self.calls.len() >= self.limits.streams as usize
        {
            return Err(Code::RefusedStream);
        }
        let request = head.finish().ok_or(Code::Protocol)?;
        let handle = |body| (self.handler)(request.map(|()| body));
        let window = SendWindow::new(self.stream_window);
        self.calls.push(Call::start(stream, window, self.waker.clone(), handle));
        Ok(())
    }

    /// Changes the call of a stream, and resets the stream if that fails.
    fn with_call(
        &mut self,
        stream: u32,
        change: impl FnOnce(&mut Call) -> Result<(), Code>,
    ) -> Result<(), ProtocolError> {
        if let Some(index) = self.find(stream)?
            && let Err(code) = change(&mut self.calls[index])
        {
            self.calls.remove(index);
            self.output.reset(stream, code);
            self.count_reset()?;
        }
        Ok(())
    }

    fn count_reset(&mut self) -> Result<(), ProtocolError> {
        self.resets += 1;
        if self.resets > RESETS_MAX {
            return Err(Code::EnhanceYourCalm.because("too many streams were reset"));
        }
        Ok(())
    }

    /// Returns the index of a stream's call, or `None` if the call has ended, which the peer may
    /// not know yet.
    fn find(&self, stream: u32) -> Result<Option<usize>, ProtocolError> {
        if !is_of_client(stream) || stream > self.last_stream {
            return Err(Code::Protocol.because("a frame is for a stream that was never opened"));
        }
        Ok(self.calls.iter().rposition(|call| call.stream == stream))
    }
}

fn is_of_client(stream: u32) -> bool {
    stream % 2 == 1
}

fn out_of_order() -> ProtocolError {
    Code::Protocol.because("a frame is out of order")
}
