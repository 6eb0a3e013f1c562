//! A connection to the workers' HTTP/2 server, with HPACK.
//!
//! An input is the size of a read (1 byte), and frames with a short header: type, flags, stream and
//! length, one byte each. So a mutation rarely shifts all later frames.

use std::{future::ready, sync::LazyLock, time::Duration};

use futures::{FutureExt as _, StreamExt as _, stream};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyStream, StreamBody};
use skep_http2::{Limits, ResponseFuture, Server};
use tokio::{
    io::{BufReader, join},
    runtime::{Builder, Runtime},
};
use tonic::body::Body;

const LIMITS: Limits = Limits {
    streams: 4,
    header_list_bytes: 8 * 1024,
    keepalive_interval: Duration::from_secs(120),
    keepalive_timeout: Duration::from_secs(20),
};
/// The preface, and empty settings.
const START: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// With this type, the payload is sent without a header.
const RAW: u8 = 0xff;
/// With this length, the payload has the maximum size, so that windows can be used up.
const FULL: u8 = 0xff;
const HEADER_BYTES: usize = 9;
const PAYLOAD_BYTES_MAX: usize = 16_384;

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_time().build().unwrap());

/// The server ends, and has written only whole frames of an allowed size.
pub fn run(input: &[u8]) -> bool {
    let Some((read_size, frames)) = input.split_first() else { return false };
    let (received, mut sent) = (expand(frames), Vec::new());
    let read_size = (usize::from(*read_size) + 1).max(received.len() / 256);
    let io = join(BufReader::with_capacity(read_size, &*received), &mut sent);
    let result = RUNTIME.block_on(async { Server::new(io, LIMITS, echo).await });
    let mut rest = &*sent;
    while let [high, middle, low, ..] = *rest {
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        assert!(length <= PAYLOAD_BYTES_MAX);
        rest = &rest[HEADER_BYTES + length..];
    }
    assert!(rest.is_empty());
    result.is_ok()
}

fn expand(mut frames: &[u8]) -> Vec<u8> {
    let mut bytes = START.to_vec();
    while let Some((&[kind, flags, stream, length], rest)) = frames.split_first_chunk() {
        let payload: &[u8];
        (payload, frames) = match length {
            FULL => (&[0; PAYLOAD_BYTES_MAX][..], rest),
            _ => rest.split_at(rest.len().min(length.into())),
        };
        if kind != RAW {
            bytes.extend(&(payload.len() as u32).to_be_bytes()[1..]);
            bytes.extend([kind, flags, 0, 0, 0, stream]);
        }
        bytes.extend(payload);
    }
    bytes
}

/// Answers with the body, and then the headers as trailers. Never answers a GET, nor reads its
/// body.
fn echo(request: Request<Body>) -> ResponseFuture {
    if request.method() == http::Method::GET {
        return std::future::pending().map(move |()| Response::new(request.into_body())).boxed();
    }
    let (head, body) = request.into_parts();
    let trailers = stream::iter([Ok(Frame::trailers(head.headers))]);
    ready(Response::new(Body::new(StreamBody::new(BodyStream::new(body).chain(trailers))))).boxed()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let frame = |kind, flags, stream, payload: &[u8]| {
        [&[kind, flags, stream, payload.len() as u8], payload].concat()
    };
    let post = |stream, fields: &[u8]| frame(1, 4, stream, &[b"\x83\x87\x84", fields].concat());
    let connections = [
        // A field that enters the table, one from there, and a Huffman code.
        vec![
            post(1, b"\x40\x01a\x01b\xbe\x00\x81\x1f\x81\x1f"),
            frame(0, 1, 1, b"body"),
            post(3, b"\xbe"),
        ],
        // A smaller table, in a block of two frames; padding; trailers.
        vec![
            frame(1, 0, 1, b"\x3f\x21\x83"),
            frame(9, 4, 1, b"\x87\x84"),
            frame(0, 8, 1, b"\x01a\0"),
            frame(1, 5, 1, b""),
        ],
        // Small windows, a ping and a reset.
        vec![
            frame(4, 0, 0, b"\0\x04\0\0\0\x01"),
            post(1, b""),
            vec![0, 0, 1, FULL],
            frame(8, 0, 1, b"\0\0\x10\0"),
            frame(6, 0, 0, b"12345678"),
            frame(3, 0, 1, b"\0\0\0\x08"),
        ],
    ];
    connections.map(|frames| [vec![20], frames.concat()].concat()).into()
}
