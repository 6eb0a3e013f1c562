//! The frames that wait to be written, and how much data the peer accepts. Pure.

use bytes::{Buf as _, Bytes, BytesMut};
use http::{HeaderMap, StatusCode};

use crate::{
    error::{Code, ProtocolError},
    frame::{self, DEFAULT_WINDOW, PAYLOAD_BYTES_MAX, U31_MAX, flag, kind},
    hpack,
};

/// Responses pause while this much waits to be written.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;
/// Reading pauses while this much waits: the peer asks for answers, such as with pings, and does
/// not read them.
const BYTES_MAX: usize = 2 * RESPONSE_BYTES_MAX;
/// The initial capacity of the output buffer. It is enough for all frames of a small response.
const FIRST_CAPACITY_BYTES: usize = 256;

/// How much data may be sent. A new setting can make it negative.
#[derive(Clone, Copy)]
pub struct SendWindow(i64);

impl SendWindow {
    pub fn new(bytes: u32) -> SendWindow {
        SendWindow(bytes.into())
    }

    pub fn add(&mut self, bytes: i64) -> Result<(), ProtocolError> {
        self.0 += bytes;
        if self.0 > U31_MAX.into() { Err(frame::window_too_large()) } else { Ok(()) }
    }
}

pub struct Output {
    buffer: BytesMut,
    /// The window of the connection.
    pub window: SendWindow,
    has_sent_headers: bool,
}

impl Output {
    pub fn new() -> Output {
        let window = SendWindow::new(DEFAULT_WINDOW);
        Output { buffer: BytesMut::new(), window, has_sent_headers: false }
    }

    pub fn unwritten(&self) -> &[u8] {
        &self.buffer
    }

    /// Drops what was written, and the buffer with the last of it.
    pub fn written(&mut self, bytes: usize) {
        self.buffer.advance(bytes);
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
        }
    }

    pub fn takes_responses(&self) -> bool {
        self.buffer.len() < RESPONSE_BYTES_MAX
    }

    pub fn is_full(&self) -> bool {
        self.buffer.len() >= BYTES_MAX
    }

    /// Returns how many bytes of data the next frame of a stream with this window may carry.
    pub fn room(&self, window: SendWindow) -> usize {
        usize::try_from(window.0.min(self.window.0)).unwrap_or(0).min(PAYLOAD_BYTES_MAX)
    }

    /// Takes one frame's worth off `data`.
    pub fn data(&mut self, stream: u32, window: &mut SendWindow, data: &mut Bytes) {
        let part = data.split_to(data.len().min(self.room(*window)));
        window.0 -= part.len() as i64;
        self.window.0 -= part.len() as i64;
        self.frame(kind::DATA, 0, stream, &part);
    }

    /// Ends a response that has no trailers.
    pub fn end(&mut self, stream: u32) {
        self.frame(kind::DATA, flag::END_STREAM, stream, &[]);
    }

    /// Queues the headers of a response or, without a status, its trailers.
    pub fn headers(
        &mut self,
        stream: u32,
        status: Option<StatusCode>,
        headers: &HeaderMap,
        ends_stream: bool,
    ) {
        let mut block = Vec::with_capacity(FIRST_CAPACITY_BYTES);
        if !std::mem::replace(&mut self.has_sent_headers, true) {
            block.push(hpack::NO_TABLE);
        }
        if let Some(status) = status {
            hpack::encode(":status", status.as_str().as_bytes(), &mut block);
        }
        for (name, value) in headers {
            hpack::encode(name.as_str(), value.as_bytes(), &mut block);
        }
        let (mut kind, mut flags) = (kind::HEADERS, if ends_stream { flag::END_STREAM } else { 0 });
        let mut rest = &block[..];
        while let Some(fragment) = rest.split_off(..PAYLOAD_BYTES_MAX) {
            self.frame(kind, flags, stream, fragment);
            (kind, flags) = (kind::CONTINUATION, 0);
        }
        self.frame(kind, flags | flag::END_HEADERS, stream, rest);
    }

    pub fn settings(&mut self, settings: &[(u16, u32)]) {
        let mut payload = Vec::new();
        for (setting, value) in settings {
            payload.extend(setting.to_be_bytes());
            payload.extend(value.to_be_bytes());
        }
        self.frame(kind::SETTINGS, 0, 0, &payload);
    }

    pub fn settings_ack(&mut self) {
        self.frame(kind::SETTINGS, flag::ACK, 0, &[]);
    }

    pub fn ping(&mut self, payload: [u8; 8]) {
        self.frame(kind::PING, 0, 0, &payload);
    }

    pub fn ping_ack(&mut self, payload: [u8; 8]) {
        self.frame(kind::PING, flag::ACK, 0, &payload);
    }

    pub fn window_update(&mut self, stream: u32, increment: u32) {
        self.frame(kind::WINDOW_UPDATE, 0, stream, &increment.to_be_bytes());
    }

    pub fn reset(&mut self, stream: u32, code: Code) {
        self.frame(kind::RST_STREAM, 0, stream, &(code as u32).to_be_bytes());
    }

    pub fn go_away(&mut self, last_stream: u32, code: Code, reason: &str) {
        let parts = [&last_stream.to_be_bytes(), &(code as u32).to_be_bytes(), reason.as_bytes()];
        self.frame(kind::GOAWAY, 0, 0, &parts.concat());
    }

    fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        if self.buffer.is_empty() {
            self.buffer.reserve(FIRST_CAPACITY_BYTES);
        }
        let [_, high, middle, low] = (payload.len() as u32).to_be_bytes();
        self.buffer.extend_from_slice(&[high, middle, low, kind, flags]);
        self.buffer.extend_from_slice(&stream.to_be_bytes());
        self.buffer.extend_from_slice(payload);
    }
}
