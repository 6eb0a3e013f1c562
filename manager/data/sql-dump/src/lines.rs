//! Reads lines of any length with bounded memory.

use std::io::{self, BufRead, Read as _};

/// Longer lines are data, and only their beginning is kept.
const LINE_BYTES_MAX: usize = 4096;

/// Reads a line, or the beginning of a long one. Returns false at the end of the input.
pub fn read_line_start(input: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    Ok(input.take(LINE_BYTES_MAX as u64).read_until(b'\n', line)? > 0)
}

/// Skips what [`read_line_start`] has left of its line.
pub fn skip_rest(input: &mut impl BufRead, line: &[u8]) -> io::Result<()> {
    if line.ends_with(b"\n") { Ok(()) } else { input.skip_until(b'\n').map(drop) }
}

/// Continues a line of SQL from [`read_line_start`] to the first newline outside of quotes, and
/// keeps its beginning in `line`. Returns the last byte before that newline.
pub fn read_rest_of_sql(
    input: &mut impl BufRead,
    line: &mut Vec<u8>,
    mut quotes: impl Quotes,
) -> io::Result<u8> {
    let mut last = b'\n';
    let mut is_end = |byte: u8| {
        let is_end = !quotes.is_quoted(byte) && byte == b'\n';
        last = if is_end { last } else { byte };
        is_end
    };
    if !line.iter().copied().any(&mut is_end) {
        for byte in input.bytes() {
            let byte = byte?;
            if line.len() < LINE_BYTES_MAX {
                line.push(byte);
            }
            if is_end(byte) {
                break;
            }
        }
    }
    Ok(last)
}

/// Tracks the strings and quoted names in the SQL that a dump program writes.
pub trait Quotes {
    /// Takes the next byte, and returns whether a quote is open after it.
    fn is_quoted(&mut self, byte: u8) -> bool;
}

/// `pg_dump` doubles a quote within a string, and never escapes it with a backslash.
#[derive(Default)]
pub enum PostgresQuotes {
    #[default]
    Outside,
    Within(u8),
    /// What may be the beginning of a dollar quote, such as `$body`.
    Tag(Vec<u8>),
    /// Within a dollar quote. The last `matched` bytes were the beginning of its `tag`.
    WithinDollars {
        tag: Vec<u8>,
        matched: usize,
    },
}

impl Quotes for PostgresQuotes {
    fn is_quoted(&mut self, byte: u8) -> bool {
        match (&mut *self, byte) {
            (Self::Within(quote), _) if byte == *quote => *self = Self::Outside,
            (Self::Within(_), _) => {}
            (Self::WithinDollars { tag, matched }, _) => {
                *matched = if tag[*matched] == byte { *matched + 1 } else { (byte == b'$').into() };
                if *matched == tag.len() {
                    *self = Self::Outside;
                }
            }
            (Self::Tag(start), b'$') => {
                *self = Self::WithinDollars { tag: [start, &b"$"[..]].concat(), matched: 0 };
            }
            (Self::Tag(start), b'_' | b'A'..=b'Z' | b'a'..=b'z') => start.push(byte),
            (_, b'$') => *self = Self::Tag(vec![byte]),
            (_, b'\'' | b'"') => *self = Self::Within(byte),
            _ => *self = Self::Outside,
        }
        matches!(self, Self::Within(_) | Self::WithinDollars { .. })
    }
}

/// Outside of routines, `mysqldump` has double quotes only around names.
#[derive(Default)]
pub struct MySqlQuotes {
    open: Option<u8>,
    is_escaped: bool,
}

impl Quotes for MySqlQuotes {
    fn is_quoted(&mut self, byte: u8) -> bool {
        match (self.open, byte) {
            _ if self.is_escaped => self.is_escaped = false,
            (Some(b'\''), b'\\') => self.is_escaped = true,
            (Some(quote), _) if byte == quote => self.open = None,
            (None, b'\'' | b'"' | b'`') => self.open = Some(byte),
            _ => {}
        }
        self.open.is_some()
    }
}

/// Returns text of a dump as a part of a message, in one line.
pub fn shown(text: &[u8]) -> String {
    let mut shown = String::new();
    for character in String::from_utf8_lossy(text).chars().take(120) {
        if character.is_control() {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what follows the first line of SQL.
    fn rest(text: &str, quotes: impl Quotes) -> String {
        let (mut input, mut line) = (text.as_bytes(), Vec::new());
        read_line_start(&mut input, &mut line).unwrap();
        assert_eq!(read_rest_of_sql(&mut input, &mut line, quotes).unwrap(), b';', "{text}");
        assert!(line.len() <= LINE_BYTES_MAX);
        String::from_utf8(input.to_vec()).unwrap()
    }

    #[test]
    fn a_line_of_sql_ends_only_outside_of_quotes() {
        let long = format!("'{}\n'", "x".repeat(9000));
        for sql in
            ["a", "\"a\n\"\"'\"", "'a\n\\'", "$$ '\n $$", "$_$ $$\n$_ $$_$", "$1 + $2", &long]
        {
            assert_eq!(rest(&format!("{sql};\nnext"), PostgresQuotes::default()), "next");
        }
        for sql in ["a", "`a\n``'\\`", "'a\\'\n\\\\'", "\"a\n`\"", "$$", &long] {
            assert_eq!(rest(&format!("{sql};\nnext"), MySqlQuotes::default()), "next");
        }
    }
}
