//! The most recent batches of changes, so that a browser that reconnects gets only those that it
//! missed. This module does no I/O.

use std::collections::VecDeque;

use bytes::Bytes;

/// Bytes of the batches that are kept: some minutes of a busy swarm.
const BYTES_MAX: usize = 16 << 20;

/// A position in the stream: which run of the dashboard, and the number of the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    run: u32,
    batch: u64,
}

impl Position {
    /// Parses the position that a browser sends back. Returns `None` if it is invalid.
    pub fn parse(text: &str) -> Option<Position> {
        let (run, batch) = text.split_once('.')?;
        Some(Position { run: run.parse().ok()?, batch: batch.parse().ok()? })
    }
}

impl std::fmt::Display for Position {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.run, self.batch)
    }
}

/// Batches in the order of their numbers.
pub struct History {
    run: u32,
    last: u64,
    batches: VecDeque<Bytes>,
    bytes: usize,
}

impl History {
    /// Begins a run with a number that no earlier run has had.
    pub fn new(run: u32) -> History {
        History { run, last: 0, batches: VecDeque::new(), bytes: 0 }
    }

    /// Returns the position after the last batch.
    pub fn position(&self) -> Position {
        Position { run: self.run, batch: self.last }
    }

    /// Adds a batch, which `frame` makes for its position.
    pub fn push(&mut self, frame: impl FnOnce(Position) -> Bytes) {
        self.last += 1;
        let frame = frame(self.position());
        self.bytes += frame.len();
        self.batches.push_back(frame);
        while self.bytes > BYTES_MAX
            && let Some(oldest) = self.batches.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }

    /// Returns the batches after `position`, or `None` if some of them are no longer kept.
    pub fn after(&self, position: Position) -> Option<Vec<Bytes>> {
        let missed = usize::try_from(self.last.checked_sub(position.batch)?).ok()?;
        let first = self.batches.len().checked_sub(missed)?;
        (position.run == self.run).then(|| self.batches.range(first..).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_browser_gets_what_it_missed() {
        let mut history = History::new(7);
        let start = history.position();
        assert_eq!(history.after(start), Some(vec![]));
        for _ in 0..3 {
            history.push(|position| position.to_string().into());
        }
        assert_eq!(history.after(start), Some(vec!["7.1".into(), "7.2".into(), "7.3".into()]));
        let second = Position::parse("7.2").unwrap();
        assert_eq!(history.after(second), Some(vec!["7.3".into()]));
        for unknown in ["8.2", "7.4"] {
            assert_eq!(history.after(Position::parse(unknown).unwrap()), None, "{unknown}");
        }
        for malformed in ["", "7", "7.x", "-1.2", "7.2.3"] {
            assert_eq!(Position::parse(malformed), None, "{malformed}");
        }
    }

    #[test]
    fn old_batches_are_dropped() {
        let mut history = History::new(1);
        let start = history.position();
        for _ in 0..3 {
            history.push(|_| vec![0; BYTES_MAX / 2].into());
        }
        assert_eq!(history.after(start), None);
        assert_eq!(history.after(Position { run: 1, batch: 1 }).unwrap().len(), 2);
        history.push(|_| vec![0; BYTES_MAX + 1].into());
        assert_eq!(history.after(Position { run: 1, batch: 3 }), None, "too large to keep");
    }
}
