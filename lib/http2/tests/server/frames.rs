//! Frames that are written byte by byte, and the server's answers as lines of text.

use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use skep_http2::ConnectionError;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::{Instant, timeout},
};

use crate::{LIMITS, seeds, start};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;
const WINDOW: u8 = 8;
const CONTINUATION: u8 = 9;

const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn greeting() -> Vec<u8> {
    [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])].concat()
}

/// The header block of a POST over https.
fn post(path: &str) -> Vec<u8> {
    [&[0x83, 0x87, 0x44, path.len() as u8], path.as_bytes()].concat()
}

fn open(stream: u32, path: &str) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, stream, &post(path))
}

/// A request with more in its header block.
fn open_with(more: &[u8]) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, 1, &[&post("/"), more].concat())
}

fn stream_window(bytes: u32) -> Vec<u8> {
    frame(SETTINGS, 0, 0, &[&[0, 4][..], &bytes.to_be_bytes()].concat())
}

fn window(stream: u32, increment: u32) -> Vec<u8> {
    frame(WINDOW, 0, stream, &increment.to_be_bytes())
}

/// Sends each piece when the server is idle. Returns its frames, but for its settings and the
/// connection's window.
async fn answers(pieces: &[Vec<u8>]) -> Vec<String> {
    let (mut io, running) = start(1 << 20);
    let mut bytes = Vec::new();
    for piece in pieces {
        // The server may have closed the connection, or keep it open.
        let _ = io.write_all(piece).await;
        let _ = timeout(Duration::from_millis(1), io.read_to_end(&mut bytes)).await;
    }
    drop(io);
    assert!(running.task.await.is_ok(), "the server has panicked");

    let number = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
    let (mut rest, mut lines) = (&bytes[..], Vec::new());
    while let Some(header) = rest.split_off(..9) {
        let payload = rest.split_off(..number(&header[..3])).unwrap();
        lines.push(match (header[3], number(&header[5..])) {
            (SETTINGS | WINDOW, 0) => continue,
            (DATA, stream) => format!("{stream}: {} bytes", payload.len()),
            (HEADERS, stream) => format!("{stream}: headers"),
            (RESET, stream) => format!("{stream}: reset {}", number(payload)),
            (WINDOW, stream) => format!("{stream}: window {}", number(payload)),
            (GO_AWAY, 0) => format!("go away {}", number(&payload[4..8])),
            (PING, 0) => "ping".to_owned(),
            other => panic!("{other:?}"),
        });
    }
    lines
}

/// A call with all that a client may add: padding, a priority, an unknown frame, a continuation, a
/// Huffman code, trailers.
fn unusual_call() -> Vec<u8> {
    let block = [&[0x3f, 0x45][..], &post("/echo"), &[0x7a, 0x82, 0x1c, 0x64, 0xbe]].concat();
    let first = [&[2, 0, 0, 0, 0, 9][..], &block[..6], &[0, 0]].concat();
    [
        frame(HEADERS, PADDED | 0x20, 1, &first),
        frame(CONTINUATION, END_HEADERS, 1, &block[6..]),
        frame(0x77, 0xff, 1, b"unknown"),
        frame(DATA, PADDED, 1, b"\x03hello\0\0\0"),
        stream_window(100),
        window(1, 10),
        frame(HEADERS, END_HEADERS | END_STREAM, 1, &[0xbe]),
    ]
    .concat()
}

#[tokio::test(start_paused = true)]
async fn a_call_may_arrive_in_pieces_of_any_size() {
    let bytes = [greeting(), unusual_call()].concat();
    for size in 1..=bytes.len() {
        let pieces: Vec<_> = bytes.chunks(size).map(<[u8]>::to_vec).collect();
        assert_eq!(answers(&pieces).await, ["1: headers", "1: 5 bytes", "1: headers"], "{size}");
    }
}

#[tokio::test(start_paused = true)]
async fn errors_of_the_connection_end_it_with_their_code() {
    let unfinished = frame(HEADERS, 0, 1, &post("/"));
    let long_field = [&[0x7a, 0x7e][..], &[b'x'; 0x7e]].concat();
    let cases = [
        ("data without a stream", frame(DATA, 0, 0, b"x"), 1),
        ("data before headers", frame(DATA, 0, 1, b"x"), 1),
        ("a reset before headers", frame(RESET, 0, 1, &[0; 4]), 1),
        ("a stream of the server", open(2, "/"), 1),
        ("a push", frame(5, END_HEADERS, 1, &[0; 4]), 1),
        ("a ping on a stream", frame(PING, 0, 1, &[0; 8]), 1),
        ("too much padding", frame(HEADERS, PADDED, 1, &[2, 0]), 1),
        ("a lone continuation", frame(CONTINUATION, END_HEADERS, 1, &[]), 1),
        ("a frame within headers", [unfinished.clone(), window(0, 1)].concat(), 1),
        ("mixed headers", [unfinished.clone(), frame(CONTINUATION, 0, 3, &[])].concat(), 1),
        ("an empty window update", window(0, 0), 1),
        ("a tiny frame size", frame(SETTINGS, 0, 0, &[0, 5, 0, 0, 0, 1]), 1),
        ("a huge window", window(0, u32::MAX >> 1), 3),
        ("a huge initial window", stream_window(1 << 31), 3),
        ("a large frame", frame(DATA, 0, 1, &[0; 16_385]), 6),
        ("a short ping", frame(PING, 0, 0, &[0; 7]), 6),
        ("half a setting", frame(SETTINGS, 0, 0, &[0; 3]), 6),
        ("index zero", open_with(&[0x80]), 9),
        ("an unknown index", open_with(&[0xbf]), 9),
        ("a string that is cut off", open_with(&[0x00, 0x05, b'a']), 9),
        ("an endless integer", open_with(&[0xff; 12]), 9),
        ("an invalid Huffman code", open_with(&[0x7a, 0x84, 0xff, 0xff, 0xff, 0xff]), 9),
        ("a late resize", open_with(&[0x20]), 9),
        ("a large table", frame(HEADERS, END_HEADERS, 1, &[0x3f, 0xff, 0x7f]), 9),
        ("headers that expand", open_with(&[long_field, vec![0xbe; 500]].concat()), 11),
        (
            "endless headers",
            [unfinished, frame(CONTINUATION, 0, 1, &[]).repeat(8_000)].concat(),
            11,
        ),
    ];

    for (name, bytes, code) in cases {
        let answers = answers(&[greeting(), bytes, frame(PING, 0, 0, &[0; 8])]).await;
        assert_eq!(answers, [format!("go away {code}")], "{name}");
    }

    assert_eq!(answers(&[b"GET / HTTP/1.1\r\n".to_vec()]).await, ["go away 1"]);
    assert_eq!(answers(&[greeting()[..24].to_vec(), open(1, "/")]).await, ["go away 1"]);
}

#[tokio::test(start_paused = true)]
async fn errors_of_a_stream_leave_the_connection_open() {
    let after_open = |more: Vec<u8>| [open(1, "/"), more].concat();
    let cases = [
        ("no path", frame(HEADERS, END_HEADERS, 1, &[0x83, 0x87]), 1),
        ("two paths", open_with(&[0x84]), 1),
        ("a status", open_with(&[0x88]), 1),
        ("a late pseudo-header", open_with(b"\x90\x01\x01a"), 1),
        ("a capital letter", open_with(b"\0\x01A\0"), 1),
        ("a line break", open_with(b"\0\x01a\x02\r\n"), 1),
        ("a header of HTTP/1", open_with(b"\0\x07upgrade\0"), 1),
        ("headers twice", after_open(open(1, "/")), 1),
        ("more than the window", after_open(frame(DATA, 0, 1, &[0; 16_384]).repeat(5)), 3),
        ("a huge window", after_open(window(1, u32::MAX >> 1)), 3),
        ("data after the end", after_open(frame(DATA, END_STREAM, 1, b"x").repeat(2)), 5),
    ];
    for (name, bytes, code) in cases {
        let answers = answers(&[greeting(), bytes, frame(PING, 0, 0, &[0; 8])]).await;
        assert_eq!(answers, [&format!("1: reset {code}"), "ping"], "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_that_fails_is_reset() {
    assert_eq!(answers(&[greeting(), open(1, "/fails")]).await, ["1: headers", "1: reset 2"]);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_keeps_resetting_streams_is_sent_away() {
    let by_peer = |stream| frame(RESET, 0, stream, &[0; 4]);
    let by_server = |stream| window(stream, u32::MAX >> 1);
    for reset in [&by_peer as &dyn Fn(u32) -> Vec<u8>, &by_server] {
        let streams = (0..2_000).map(|number| 2 * number + 1);
        let calls =
            streams.flat_map(|stream| [open(stream, "/"), reset(stream)].concat()).collect();
        assert_eq!(answers(&[greeting(), calls]).await.last().unwrap(), "go away 11");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_beyond_the_limit_are_refused() {
    let calls = (0..=LIMITS.streams).flat_map(|number| open(2 * number + 1, "/")).collect();
    let refused = format!("{}: reset 7", 2 * LIMITS.streams + 1);
    assert_eq!(answers(&[greeting(), calls]).await, [refused]);
}

#[tokio::test(start_paused = true)]
async fn a_new_setting_changes_the_windows_of_open_streams() {
    let pieces = [
        greeting(),
        stream_window(10),
        open(1, "/endless"),
        stream_window(3),
        window(1, 7),
        window(1, 2),
        stream_window(8),
    ];
    assert_eq!(answers(&pieces).await, ["1: headers", "1: 10 bytes", "1: 2 bytes", "1: 5 bytes"]);
}

#[tokio::test(start_paused = true)]
async fn four_long_bodies_at_a_time_get_a_large_window() {
    let long_body =
        |stream| [open(stream, "/echo"), frame(DATA, 0, stream, &[0; 16_384]).repeat(2)].concat();
    let mut pieces = vec![greeting(), window(0, 1 << 20)];
    pieces.extend([1, 3, 5, 7, 9].map(long_body));
    pieces.extend([frame(RESET, 0, 1, &[0, 0, 0, 8]), long_body(11)]);

    let answers = answers(&pieces).await;

    let credits = answers.iter().filter_map(|line| line.split_once(": window ")?.1.parse().ok());
    let are_large = Vec::from_iter(credits.map(|credit: u32| credit > 1_000_000));
    assert_eq!(are_large, [true, true, true, true, false, true], "{answers:?}");
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_does_not_read_is_not_read_and_then_dropped() {
    let (mut io, running) = start(4096);
    let begun = Instant::now();
    io.write_all(&greeting()).await.unwrap();
    let pings = frame(PING, 0, 0, &[0; 8]).repeat(10_000);
    assert!(io.write_all(&pings).await.is_err());
    assert!(matches!(running.task.await.unwrap(), Err(ConnectionError::KeepaliveTimeout)));
    assert_eq!(begun.elapsed(), LIMITS.keepalive_interval + LIMITS.keepalive_timeout);
}

#[tokio::test(start_paused = true)]
async fn damaged_frames_get_valid_answers_and_cause_no_panic() {
    for seed in seeds(5_000) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut code = vec![0; rng.random_range(0..8)];
        rng.fill(&mut code[..]);
        let block = [&post("/echo")[..], &[0x7a, 0x80 | code.len() as u8], &code].concat();
        let second = [frame(HEADERS, END_HEADERS, 3, &block), frame(RESET, 0, 3, &[0; 4])];
        let mut bytes = [unusual_call(), second.concat()].concat();
        for _ in 0..rng.random_range(0..4) {
            let at = rng.random_range(0..bytes.len());
            bytes[at] ^=
                if rng.random() { 1 << rng.random_range(0..8) } else { rng.random::<u8>() };
        }
        let rest = bytes.split_off(rng.random_range(0..bytes.len()));
        let answers = answers(&[greeting(), bytes, rest]).await;
        let mut after_error = answers.iter().skip_while(|line| !line.starts_with("go away"));
        assert_eq!(after_error.nth(1), None, "seed {seed}");
    }
}
