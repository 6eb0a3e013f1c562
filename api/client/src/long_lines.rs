//! Joins the pieces in which an engine sends a long log line.

use std::collections::BTreeMap;

use skep_proto::swarmkit::LogMessage;

/// An engine cuts a line after this many bytes. A shorter message ends its line, also without a
/// line end.
const PIECE_BYTES: usize = 16 * 1024;
/// The most that all unfinished lines hold together. Beyond it, a line is cut.
const HELD_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The lines whose last piece has not arrived.
#[derive(Default)]
pub struct LongLines {
    /// The first piece and the text so far, by task and stream.
    begun: BTreeMap<(String, i32), (LogMessage, Vec<u8>)>,
    held_bytes: usize,
}

impl LongLines {
    /// Takes a message, and returns the line that it ends, if any.
    pub fn add(&mut self, message: LogMessage) -> Option<LogMessage> {
        let is_continued = message.data.len() >= PIECE_BYTES && !message.data.ends_with(b"\n");
        if !is_continued && self.begun.is_empty() {
            return Some(message);
        }

        let task = message.context.as_ref().map(|context| context.task_id.clone());
        let key = (task.unwrap_or_default(), message.stream);
        let piece = message.data.clone();
        let (first, mut text) = self.begun.remove(&key).unwrap_or((message, Vec::new()));
        text.extend_from_slice(&piece);
        self.held_bytes += piece.len();

        if is_continued && self.held_bytes < HELD_BYTES_MAX {
            self.begun.insert(key, (first, text));
            return None;
        }
        self.held_bytes -= text.len();
        Some(LogMessage { data: text.into(), ..first })
    }

    /// Takes the unfinished lines of one node, or else of all.
    pub fn take_unfinished(&mut self, node_id: Option<&str>) -> Vec<LogMessage> {
        let taken = self.begun.extract_if(.., |_, (first, _)| {
            node_id.is_none_or(|id| first.context.as_ref().is_some_and(|it| it.node_id == id))
        });
        let lines = taken.map(|(_, (first, text))| LogMessage { data: text.into(), ..first });
        lines.inspect(|line| self.held_bytes -= line.data.len()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_without_an_end_is_cut_at_the_limit() {
        let mut lines = LongLines::default();
        let piece = LogMessage { data: vec![b'x'; PIECE_BYTES].into(), ..Default::default() };

        let pieces = std::iter::repeat_n(piece, 2 * HELD_BYTES_MAX / PIECE_BYTES + 1);
        let ended = pieces.filter_map(|piece| Some(lines.add(piece)?.data.len()));

        assert_eq!(Vec::from_iter(ended), [HELD_BYTES_MAX; 2]);
        assert_eq!(lines.take_unfinished(None)[0].data.len(), PIECE_BYTES);
        assert_eq!(lines.held_bytes, 0);
    }
}
