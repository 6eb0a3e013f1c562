//! The output of a command without a terminal: the engine sends both streams in one, each piece
//! behind a header.

use bytes::{Buf as _, Bytes};
use skep_ctl_base::console::Stream;

/// The stream, three zeros, and the length.
const HEADER_BYTES: usize = 8;
/// A longer line is printed in parts, each with the prefix.
const LINE_BYTES_MAX: usize = 64 << 10;

/// Splits data into the pieces of the two streams, wherever it was cut.
#[derive(Default)]
pub struct Demux {
    header: Vec<u8>,
    is_stderr: bool,
    /// The number of bytes that the current frame still lacks.
    missing: usize,
}

impl Demux {
    /// Takes the next piece from `data`; `None` when that is used up.
    pub fn next(&mut self, data: &mut Bytes) -> Option<(Stream, Bytes)> {
        while self.missing == 0 {
            let count = (HEADER_BYTES - self.header.len()).min(data.len());
            self.header.extend_from_slice(&data[..count]);
            data.advance(count);
            let [stream, _, _, _, length @ ..] =
                <[u8; HEADER_BYTES]>::try_from(&self.header[..]).ok()?;
            (self.is_stderr, self.missing) = (stream > 1, u32::from_be_bytes(length) as usize);
            self.header.clear();
        }
        let piece = data.split_to(self.missing.min(data.len()));
        self.missing -= piece.len();
        (!piece.is_empty())
            .then_some((if self.is_stderr { Stream::Err } else { Stream::Out }, piece))
    }
}

/// Collects one stream into whole lines with a prefix, so that the lines of several tasks do not
/// mix.
pub struct Prefixed<'p> {
    prefix: &'p str,
    line: Vec<u8>,
}

impl<'p> Prefixed<'p> {
    pub fn new(prefix: &'p str) -> Prefixed<'p> {
        Prefixed { prefix, line: Vec::new() }
    }

    /// The lines that `data` completes.
    pub fn lines(&mut self, data: &[u8]) -> Bytes {
        let mut lines = Vec::new();
        for part in data.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(part);
            if part.ends_with(b"\n") || self.line.len() > LINE_BYTES_MAX {
                lines.extend_from_slice(&self.rest());
            }
        }
        lines.into()
    }

    /// Returns the remaining bytes as a line.
    pub fn rest(&mut self) -> Bytes {
        let line = std::mem::take(&mut self.line);
        if line.is_empty() {
            Bytes::new()
        } else {
            [self.prefix.as_bytes(), line.strip_suffix(b"\n").unwrap_or(&line), b"\n"]
                .concat()
                .into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_streams_are_the_same_wherever_the_data_is_cut() {
        let framed = b"\x01\0\0\0\0\0\0\x04a\nb \x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\x02e\n\x01\0\0\0\0\0\0\x03c\nd";
        for size in 1..=framed.len() {
            let (mut demux, mut out, mut printed) =
                (Demux::default(), Prefixed::new("> "), [Vec::new(), Vec::new()]);
            for mut chunk in framed.chunks(size).map(Bytes::from_static) {
                while let Some((stream, piece)) = demux.next(&mut chunk) {
                    match stream {
                        Stream::Out => printed[0].extend(out.lines(&piece)),
                        Stream::Err => printed[1].extend(piece),
                    }
                }
            }
            printed[0].extend(out.rest());
            assert_eq!(printed, [&b"> a\n> b c\n> d\n"[..], b"e\n"], "pieces of {size}");
        }
    }
}
