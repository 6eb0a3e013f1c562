//! Parses frames, and checks what can be checked without knowing the connection (RFC 9113, sections
//! 4 and 6). Pure.

use crate::error::{Code, ProtocolError};

/// The connection preface, which a client sends before its first frame.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Size of a frame without its payload.
pub const HEADER_BYTES: usize = 9;
/// Maximum payload in both directions: the size that every peer must accept.
pub const PAYLOAD_BYTES_MAX: usize = 16_384;
/// Size of a flow control window before anybody changes it.
pub const DEFAULT_WINDOW: u32 = 65_535;
/// Stream IDs and windows have 31 bits.
pub const U31_MAX: u32 = u32::MAX >> 1;
/// Size of the priority of a stream, which is ignored.
const PRIORITY_BYTES: usize = 5;

pub mod kind {
    pub const DATA: u8 = 0;
    pub const HEADERS: u8 = 1;
    pub const PRIORITY: u8 = 2;
    pub const RST_STREAM: u8 = 3;
    pub const SETTINGS: u8 = 4;
    pub const PUSH_PROMISE: u8 = 5;
    pub const PING: u8 = 6;
    pub const GOAWAY: u8 = 7;
    pub const WINDOW_UPDATE: u8 = 8;
    pub const CONTINUATION: u8 = 9;
}

pub mod flag {
    pub const END_STREAM: u8 = 0x01;
    pub const ACK: u8 = 0x01;
    pub const END_HEADERS: u8 = 0x04;
    pub const PADDED: u8 = 0x08;
    pub const PRIORITY: u8 = 0x20;
}

pub mod setting {
    pub const HEADER_TABLE_SIZE: u16 = 1;
    pub const ENABLE_PUSH: u16 = 2;
    pub const MAX_CONCURRENT_STREAMS: u16 = 3;
    pub const INITIAL_WINDOW_SIZE: u16 = 4;
    pub const MAX_FRAME_SIZE: u16 = 5;
    pub const MAX_HEADER_LIST_SIZE: u16 = 6;
}

/// A frame from a client.
#[derive(Debug)]
pub enum Frame<'b> {
    /// `size` includes the padding, which counts for flow control.
    Data {
        stream: u32,
        data: &'b [u8],
        size: u32,
        ends_stream: bool,
    },
    Headers {
        stream: u32,
        fragment: &'b [u8],
        is_last: bool,
        ends_stream: bool,
    },
    Continuation {
        stream: u32,
        fragment: &'b [u8],
        is_last: bool,
    },
    Reset {
        stream: u32,
    },
    /// A SETTINGS frame. Only the initial stream window is kept, because no other setting changes
    /// what this server sends.
    Settings {
        stream_window: Option<u32>,
    },
    Ping([u8; 8]),
    PingAck([u8; 8]),
    WindowUpdate {
        stream: u32,
        increment: u32,
    },
    /// Needs no reaction. That includes GOAWAY, which is about streams that a server opens.
    Ignored,
}

/// Takes the next frame off `input`; `None` if it is not complete yet.
pub fn take<'b>(input: &mut &'b [u8]) -> Result<Option<Frame<'b>>, ProtocolError> {
    let Some((header, rest)) = input.split_first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let [high, middle, low, kind, flags, stream @ ..] = *header;
    let length = u32::from_be_bytes([0, high, middle, low]) as usize;
    if length > PAYLOAD_BYTES_MAX {
        return Err(Code::FrameSize.because("a frame is larger than 16 KiB"));
    }
    let Some((payload, rest)) = rest.split_at_checked(length) else { return Ok(None) };
    *input = rest;
    parse(kind, flags, u32::from_be_bytes(stream) & U31_MAX, payload).map(Some)
}

fn parse(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Result<Frame<'_>, ProtocolError> {
    use kind::*;
    let has = |flag| flags & flag != 0;
    let (ends_stream, is_last) = (has(flag::END_STREAM), has(flag::END_HEADERS));
    Ok(match kind {
        DATA | HEADERS | PRIORITY | RST_STREAM | CONTINUATION if stream == 0 => {
            return Err(Code::Protocol.because("a frame of a stream has no stream ID"));
        }
        SETTINGS | PING | GOAWAY if stream != 0 => {
            return Err(Code::Protocol.because("a frame of the connection has a stream ID"));
        }
        PUSH_PROMISE => return Err(Code::Protocol.because("a client cannot push")),
        DATA => {
            let size = payload.len() as u32;
            Frame::Data { stream, data: unpadded(flags, payload)?, size, ends_stream }
        }
        HEADERS => {
            let skipped = if has(flag::PRIORITY) { PRIORITY_BYTES } else { 0 };
            let fragment = unpadded(flags, payload)?.get(skipped..).ok_or_else(wrong_size)?;
            Frame::Headers { stream, fragment, is_last, ends_stream }
        }
        CONTINUATION => Frame::Continuation { stream, fragment: payload, is_last },
        PRIORITY => exactly::<PRIORITY_BYTES>(payload).map(|_| Frame::Ignored)?,
        RST_STREAM => exactly::<4>(payload).map(|_| Frame::Reset { stream })?,
        SETTINGS if has(flag::ACK) => exactly::<0>(payload).map(|_| Frame::Ignored)?,
        SETTINGS => settings(payload)?,
        PING if has(flag::ACK) => Frame::PingAck(exactly(payload)?),
        PING => Frame::Ping(exactly(payload)?),
        WINDOW_UPDATE => match u32::from_be_bytes(exactly(payload)?) & U31_MAX {
            0 => return Err(Code::Protocol.because("a window update is zero")),
            increment => Frame::WindowUpdate { stream, increment },
        },
        _ => Frame::Ignored,
    })
}

fn settings(payload: &[u8]) -> Result<Frame<'_>, ProtocolError> {
    let (settings, []) = payload.as_chunks::<6>() else { return Err(wrong_size()) };
    let mut stream_window = None;
    for [high, low, value @ ..] in settings {
        match (u16::from_be_bytes([*high, *low]), u32::from_be_bytes(*value)) {
            (setting::INITIAL_WINDOW_SIZE, value @ ..=U31_MAX) => stream_window = Some(value),
            (setting::INITIAL_WINDOW_SIZE, _) => return Err(window_too_large()),
            (setting::ENABLE_PUSH, 2..) | (setting::MAX_FRAME_SIZE, ..0x4000 | 0x100_0000..) => {
                return Err(Code::Protocol.because("a setting is out of range"));
            }
            _ => {}
        }
    }
    Ok(Frame::Settings { stream_window })
}

fn unpadded(flags: u8, payload: &[u8]) -> Result<&[u8], ProtocolError> {
    if flags & flag::PADDED == 0 {
        return Ok(payload);
    }
    let (padding, rest) = payload.split_first().ok_or_else(wrong_size)?;
    match rest.len().checked_sub(usize::from(*padding)) {
        Some(length) => Ok(&rest[..length]),
        None => Err(Code::Protocol.because("the padding is longer than its frame")),
    }
}

fn exactly<const N: usize>(payload: &[u8]) -> Result<[u8; N], ProtocolError> {
    payload.try_into().map_err(|_| wrong_size())
}

fn wrong_size() -> ProtocolError {
    Code::FrameSize.because("a frame has the wrong size for its type")
}

pub fn window_too_large() -> ProtocolError {
    Code::FlowControl.because("a window is 2 GiB or larger")
}
