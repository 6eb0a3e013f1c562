//! The output of several tasks, line by line.

use bytes::Bytes;

/// A longer line is printed in parts, each with the prefix.
const LINE_BYTES_MAX: usize = 64 << 10;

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

    /// Buffers `data`, and returns the lines that it completes.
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
    fn the_lines_are_the_same_wherever_the_data_is_cut() {
        let data = b"a\nb c\nd";
        for size in 1..=data.len() {
            let mut out = Prefixed::new("> ");
            let mut printed = Vec::from_iter(data.chunks(size).flat_map(|chunk| out.lines(chunk)));
            printed.extend(out.rest());
            assert_eq!(printed, b"> a\n> b c\n> d\n", "pieces of {size}");
        }
    }
}
