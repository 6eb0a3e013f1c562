//! Turns the output of a shell into rows of styled text. Pure; `avt` emulates the terminal.

use std::collections::VecDeque;

use avt::{Cell, Color, Observation, Observer, Row, Terminal};
use serde::Deserialize;
use serde_json::{Value, json};

/// One escape sequence can write 65,535 cells, so this bounds the memory and time of a call.
pub const FEED_BYTES_MAX: usize = 128;
/// The rows above the screen that wait for the page. It keeps as many.
const SCROLLED_MAX: usize = 2000;

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(from = "[usize; 2]")]
pub struct Size {
    pub columns: usize,
    pub rows: usize,
}

impl From<[usize; 2]> for Size {
    fn from([columns, rows]: [usize; 2]) -> Size {
        Size { columns: columns.clamp(20, 300), rows: rows.clamp(2, 150) }
    }
}

pub struct Screen {
    terminal: Terminal,
    scrolled: Scrolled,
    /// The first bytes of a character whose rest has not arrived.
    partial: Vec<u8>,
}

#[derive(Default)]
struct Scrolled(VecDeque<Row>);

impl Observer for Scrolled {
    type Output = ();

    fn evicted(&mut self, _: &mut Observation<'_>, row: &Row) {
        if self.0.len() == SCROLLED_MAX {
            self.0.pop_front();
        }
        self.0.push_back(row.clone());
    }

    fn end(&mut self, _: &mut Observation<'_>) {}
}

impl Screen {
    pub fn new(size: Size) -> Screen {
        let terminal = Terminal::new(size.columns, size.rows).expect("a size is never zero");
        Screen { terminal, scrolled: Scrolled::default(), partial: Vec::new() }
    }

    pub fn resize(&mut self, size: Size) {
        self.terminal.resize_with(size.columns, size.rows, &mut self.scrolled);
    }

    pub fn feed(&mut self, output: &[u8]) {
        let bytes = [&self.partial, output].concat();
        let partial = bytes.utf8_chunks().last().map_or(&[][..], |chunk| chunk.invalid());
        let text = String::from_utf8_lossy(&bytes[..bytes.len() - partial.len()]);
        self.terminal.feed_with(&*text, &mut self.scrolled);
        self.partial = partial.to_vec();
    }

    /// Whether more than a whole screen has scrolled by since the last [`take`](Self::take).
    pub fn is_flooded(&self) -> bool {
        let (_, rows) = self.terminal.size();
        self.scrolled.0.len() > rows
    }

    /// Returns the visible screen, and the rows that have scrolled off it since the last call.
    pub fn take(&mut self) -> Value {
        let cursor = self.terminal.cursor();
        let rows = self.terminal.screen().visible_rows().enumerate().map(|(number, row)| {
            spans(row, (cursor.visible && cursor.row == number).then_some(cursor.col))
        });
        json!({
            "rows": Value::from_iter(rows),
            "scrolled": Value::from_iter(self.scrolled.0.drain(..).map(|row| spans(&row, None))),
            "applicationKeys": self.terminal.cursor_key_app_mode(),
            "bracketedPaste": self.terminal.bracketed_paste_mode(),
        })
    }
}

/// Encodes a row as spans. A span is a run of cells with the same style, and has its text, its CSS
/// classes and two colours.
fn spans(row: &Row, cursor: Option<usize>) -> Value {
    let cells = row.cells().iter().enumerate().map(|(at, cell)| (cell, Some(at) == cursor));
    let mut cells = Vec::from_iter(cells.filter(|(cell, _)| cell.width() > 0));
    let is_blank = |cell: &Cell| cell.char() == ' ' && cell.pen().is_default();
    while cells.pop_if(|(cell, has_cursor)| is_blank(cell) && !*has_cursor).is_some() {}
    let runs = cells.chunk_by(|(one, is_cursor), (next, is_next_cursor)| {
        one.pen() == next.pen() && is_cursor == is_next_cursor
    });
    Value::from_iter(runs.map(|run| {
        let (first, has_cursor) = run[0];
        let pen = first.pen();
        let classes = [
            (pen.is_bold(), "bold "),
            (pen.is_faint(), "faint "),
            (pen.is_italic(), "italic "),
            (pen.is_underline(), "underline "),
            (pen.is_inverse() != has_cursor, "inverse "),
        ];
        let classes =
            String::from_iter(classes.iter().filter_map(|(is_set, name)| is_set.then_some(*name)));
        let text = String::from_iter(run.iter().map(|(cell, _)| cell.char()));
        json!([text, classes.trim_end(), pen.foreground().map(css), pen.background().map(css)])
    }))
}

/// Converts a terminal colour to CSS. The 256 indexed colours are 16 from the theme, an RGB cube
/// with 6 levels, and 24 greys.
fn css(colour: Color) -> String {
    let level = |step: u8| if step == 0 { 0 } else { 55 + 40 * step };
    let [red, green, blue] = match colour {
        Color::Indexed(index @ ..16) => return format!("var(--ansi-{index})"),
        Color::Indexed(index @ 232..) => [8 + 10 * (index - 232); 3],
        Color::Indexed(index) => [36, 6, 1].map(|unit| level((index - 16) / unit % 6)),
        Color::RGB(rgb) => [rgb.r, rgb.g, rgb.b],
    };
    format!("#{red:02x}{green:02x}{blue:02x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_may_be_split_anywhere() {
        let output = "\x1b]0;title\x07é界\r\n\x1b[1;31;48;5;231m<b>\x1b[m\r\nxy\x08".as_bytes();
        for length in 1..output.len() {
            let mut screen = Screen::new([20, 2].into());
            output.chunks(length).for_each(|piece| screen.feed(piece));
            let frame = screen.take();
            assert_eq!(frame["scrolled"], json!([[["é界", "", null, null]]]));
            assert_eq!(frame["rows"][0], json!([["<b>", "bold", "var(--ansi-1)", "#ffffff"]]));
            assert_eq!(frame["rows"][1][1], json!(["y", "inverse", null, null]));
            assert_eq!(screen.take()["scrolled"], json!([]));
        }
    }

    #[test]
    fn output_cannot_enlarge_the_screen_or_the_queue() {
        let mut screen = Screen::new([0, 0].into());
        screen.feed(b"\x1b[8;9999;9999t\xffx\x1b[65535b");
        let frame = screen.take();
        assert_eq!(frame["rows"].as_array().unwrap().len(), 2);
        assert_eq!(frame["scrolled"].as_array().unwrap().len(), SCROLLED_MAX);
    }
}
