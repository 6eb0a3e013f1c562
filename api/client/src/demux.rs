//! Demultiplexes the output of a command without a terminal. The engine sends stdout and stderr in
//! one stream, each piece behind a header.

use bytes::{Buf as _, Bytes};
use skep_proto::swarmkit::LogStream;

/// The length of a frame header: the stream's number, three zeros, and the length of the data.
const HEADER_BYTES: usize = 8;

/// Splits data into pieces of stdout and stderr. The input may be cut at any byte.
#[derive(Default)]
pub struct Demux {
    header: Vec<u8>,
    stream: LogStream,
    /// The number of bytes that the current frame still lacks.
    missing: usize,
}

impl Demux {
    /// Takes the next piece from `data`. Returns `None` when `data` is used up.
    pub fn next(&mut self, data: &mut Bytes) -> Option<(LogStream, Bytes)> {
        while self.missing == 0 {
            let count = (HEADER_BYTES - self.header.len()).min(data.len());
            self.header.extend_from_slice(&data[..count]);
            data.advance(count);
            let [stream, _, _, _, length @ ..] =
                <[u8; HEADER_BYTES]>::try_from(&self.header[..]).ok()?;
            self.stream = if stream > 1 { LogStream::Stderr } else { LogStream::Stdout };
            self.missing = u32::from_be_bytes(length) as usize;
            self.header.clear();
        }
        let piece = data.split_to(self.missing.min(data.len()));
        self.missing -= piece.len();
        (!piece.is_empty()).then_some((self.stream, piece))
    }

    /// Whether the data so far ends in the middle of a frame.
    pub fn is_within_frame(&self) -> bool {
        self.missing > 0 || !self.header.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_streams_are_the_same_wherever_the_data_is_cut() {
        let framed =
            b"\x01\0\0\0\0\0\0\x02ab\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\x01e\x01\0\0\0\0\0\0\x01c";
        for size in 1..=framed.len() {
            let mut demux = Demux::default();
            let mut streams = [Vec::new(), Vec::new()];
            for mut chunk in framed.chunks(size).map(Bytes::from_static) {
                while let Some((stream, piece)) = demux.next(&mut chunk) {
                    streams[usize::from(stream == LogStream::Stderr)].extend(piece);
                }
            }
            assert_eq!(streams, [&b"abc"[..], b"e"], "pieces of {size}");
        }
    }
}
