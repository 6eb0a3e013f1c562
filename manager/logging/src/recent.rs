//! The newest log lines of this process, kept in memory: a support bundle has them wherever the log
//! goes.

use std::{collections::VecDeque, io};

use parking_lot::Mutex;
use tracing_subscriber::fmt::MakeWriter;

/// The size of the lines that are kept.
const BYTES_MAX: usize = 512 << 10;

/// There is one log for each process.
static LINES: Mutex<Lines> = Mutex::new(Lines { lines: VecDeque::new(), bytes: 0 });

struct Lines {
    lines: VecDeque<Box<[u8]>>,
    bytes: usize,
}

impl Lines {
    fn push(&mut self, line: &[u8]) {
        let line = &line[..line.len().min(BYTES_MAX)];
        self.bytes += line.len();
        self.lines.push_back(line.into());
        while self.bytes > BYTES_MAX {
            self.bytes -= self.lines.pop_front().map_or(0, |line| line.len());
        }
    }

    fn newest(&self, bytes_max: usize) -> String {
        let mut bytes = 0;
        let newest = self.lines.iter().rev().take_while(|line| {
            bytes += line.len();
            bytes <= bytes_max
        });
        let count = newest.count();
        let lines: Vec<_> =
            self.lines.range(self.lines.len() - count..).map(|line| text(line)).collect();
        lines.concat()
    }
}

/// Returns the newest whole lines that fit in `bytes_max`.
pub fn newest(bytes_max: usize) -> String {
    LINES.lock().newest(bytes_max)
}

/// A log writer that keeps the newest lines in memory.
#[derive(Clone, Copy, Default)]
pub struct RecentLines;

impl io::Write for RecentLines {
    /// Stores one line. The formatter writes each line in a single call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LINES.lock().push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl MakeWriter<'_> for RecentLines {
    type Writer = RecentLines;

    fn make_writer(&self) -> RecentLines {
        RecentLines
    }
}

/// Removes the terminal's colour codes from a line.
fn text(line: &[u8]) -> String {
    let line = String::from_utf8_lossy(line);
    let mut parts = line.split("\u{1b}[");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + part.split_once('m').map_or(part, |(_, rest)| rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_whole_lines_are_kept() {
        let mut lines = Lines { lines: VecDeque::new(), bytes: 0 };
        lines.push(b"\x1b[2m12:00\x1b[0m \x1b[32m INFO\x1b[0m up\n");
        assert_eq!(lines.newest(1000), "12:00  INFO up\n");
        let long = vec![b'x'; BYTES_MAX / 2];
        for _ in 0..3 {
            lines.push(&long);
        }
        assert_eq!((lines.lines.len(), lines.bytes), (2, BYTES_MAX / 2 * 2));
        lines.push(b"last but one\n");
        lines.push(b"last\n");
        assert_eq!(lines.newest(10), "last\n");
        assert_eq!(lines.newest(0), "");
    }
}
