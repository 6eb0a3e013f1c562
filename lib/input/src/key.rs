//! Reads keys and tokens, which are a single line, from files and pipes.

use std::io::{BufRead, Read as _, Take};

use zeroize::Zeroizing;

use crate::{TextError, decode};

/// Maximum length of a key or token including comments before it.
const KEY_BYTES_MAX: u64 = 4096;

/// Returns the first line that is neither empty nor a comment (`# …`), without surrounding white
/// space and quotes.
pub fn key_line(text: &str) -> Option<&str> {
    let lines = text.lines().map(|line| line.trim_matches(is_blank));
    let line = lines.into_iter().find(|line| !line.is_empty() && !line.starts_with('#'))?;
    let unquoted = ['"', '\''].iter().find_map(|q| line.strip_prefix(*q)?.strip_suffix(*q));
    Some(unquoted.unwrap_or(line)).filter(|key| !key.is_empty())
}

/// Reads a key from `source`, and no further lines, because the writer may keep the pipe open.
/// `None` if there is no key.
pub fn read_key(source: impl BufRead) -> Result<Option<Zeroizing<String>>, TextError> {
    let mut lines = Lines::new(source);
    while lines.read_one()? {
        if let Some(key) = key_line(&decode(&lines.bytes)?) {
            return Ok(Some(Zeroizing::new(key.to_owned())));
        }
    }
    Ok(None)
}

/// The beginning of every unlock key.
pub const UNLOCK_KEY_PREFIX: &str = "SWMKEY-";
/// The beginning of every join token.
pub const JOIN_TOKEN_PREFIX: &str = "SWMTKN-";

/// Finds the first word that begins with `prefix`, as in the saved output of a command. Falls back
/// to [`key_line`].
pub fn find_key<'t>(text: &'t str, prefix: &str) -> Option<&'t str> {
    prefixed_word(text, prefix).or_else(|| key_line(text))
}

/// Finds a URL like [`key_line`], but skips what is before its scheme, as in `URL="https://…"`.
pub fn find_url(text: &str) -> Option<&str> {
    let line = key_line(text)?;
    let Some((start, _)) = line.split_once("://") else { return Some(line) };
    let before = start.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let url = &line[before.len()..];
    match before.chars().next_back() {
        None => Some(url),
        Some(quote @ ('"' | '\'' | '`')) => url.split(quote).next(),
        Some(_) => url.split_whitespace().next(),
    }
}

fn prefixed_word<'t>(text: &'t str, prefix: &str) -> Option<&'t str> {
    let mut lines = text.lines().filter_map(key_line);
    let word = lines.find_map(|line| Some(&line[line.find(prefix)?..]))?;
    word.split(|c: char| c.is_whitespace() || "\"'`,".contains(c)).next()
}

/// Reads a key like [`read_key`], with the rules of [`find_key`]. It continues to read only after a
/// line of several words.
pub fn read_prefixed_key(
    source: impl BufRead,
    prefix: &str,
) -> Result<Option<Zeroizing<String>>, TextError> {
    let (mut lines, mut key) = (Lines::new(source), None);
    while lines.read_one()? {
        let text = decode(&lines.bytes)?;
        key = find_key(&text, prefix).map(|key| Zeroizing::new(key.to_owned()));
        if key.as_ref().is_some_and(|key| !key.contains(char::is_whitespace)) {
            break;
        }
    }
    Ok(key)
}

/// Reads one line, which may be empty, without surrounding white space.
pub fn read_line(source: impl BufRead) -> Result<Zeroizing<String>, TextError> {
    let mut lines = Lines::new(source);
    lines.read_one()?;
    let text = decode(&lines.bytes)?;
    Ok(Zeroizing::new(text.trim_matches(is_blank).to_owned()))
}

/// Lines in any encoding. All bytes are kept, because the first ones determine the encoding.
struct Lines<R> {
    source: Take<R>,
    bytes: Zeroizing<Vec<u8>>,
}

impl<R: BufRead> Lines<R> {
    fn new(source: R) -> Lines<R> {
        let bytes = Zeroizing::new(Vec::with_capacity(KEY_BYTES_MAX as usize));
        Lines { source: source.take(KEY_BYTES_MAX), bytes }
    }

    /// Reads a line; false if there is none.
    fn read_one(&mut self) -> Result<bool, TextError> {
        let read = self.source.read_until(b'\n', &mut self.bytes)?;
        // In little-endian UTF-16, a line end has a second byte.
        let wide = self.bytes.starts_with(b"\xFF") || self.bytes.contains(&0);
        if self.bytes.ends_with(b"\n") && self.bytes.len() % 2 == 1 && wide {
            (&mut self.source).take(1).read_to_end(&mut self.bytes)?;
        }
        if self.source.limit() == 0 { Err(TextError::LongLine) } else { Ok(read > 0) }
    }
}

/// White space, and the byte-order mark, which some programs also add to pasted text.
fn is_blank(character: char) -> bool {
    character.is_whitespace() || character == '\u{FEFF}'
}

#[cfg(test)]
mod tests {
    use std::io::{BufReader, Cursor};

    use super::*;

    #[test]
    fn a_url_keeps_its_commas() {
        let url = "https://a.org/b?tags=c,d&next=http://e";
        for text in [format!("{url}\r\n"), format!("URL=\"{url}\","), format!("hook: {url} (new)")]
        {
            assert_eq!(find_url(&text), Some(url), "{text}");
        }
    }

    #[test]
    fn a_key_is_found_in_what_was_saved() {
        for text in [
            "KEY-1",
            "KEY-1\n",
            "\u{FEFF}KEY-1\r\n",
            "\n\n  KEY-1\t\n",
            "# of the swarm\nKEY-1\n",
            "\"KEY-1\"\n",
            "'KEY-1'",
        ] {
            assert_eq!(key_line(text), Some("KEY-1"), "{text:?}");
        }
        for text in ["", "\n", "# KEY-1", "\"\""] {
            assert_eq!(key_line(text), None, "{text:?}");
        }
    }

    #[test]
    fn a_key_is_read_from_a_pipe_in_any_encoding() {
        let text = "\n# ours\nKEY-1\nmore\n";
        let wide = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();
        let saved: [Vec<u8>; 4] = [
            text.into(),
            [b"\xFF\xFE".to_vec(), wide(u16::to_le_bytes)].concat(),
            [b"\xFE\xFF".to_vec(), wide(u16::to_be_bytes)].concat(),
            b"KEY-1".to_vec(),
        ];
        for bytes in saved {
            let key = read_key(BufReader::new(Cursor::new(&bytes))).unwrap();
            assert_eq!(key.as_ref().map(|k| k.as_str()), Some("KEY-1"), "{bytes:?}");
        }
        assert!(read_key(Cursor::new(b"\n\n")).unwrap().is_none());
        assert!(read_key(Cursor::new([b'x'; 5000])).is_err(), "a part of a key is none");
    }

    #[test]
    fn an_answer_is_one_line_and_may_be_empty() {
        for (typed, expected) in [("\ny\n", ""), ("y\r\n", "y"), ("\u{FEFF}Yes", "Yes"), ("", "")] {
            assert_eq!(read_line(Cursor::new(typed)).unwrap().as_str(), expected, "{typed:?}");
        }
    }

    #[test]
    fn a_pipe_that_stays_open_is_not_waited_for() {
        struct Open(bool);
        impl std::io::Read for Open {
            fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
                assert!(!std::mem::replace(&mut self.0, true), "it has the key already");
                into[..6].copy_from_slice(b"KEY-1\n");
                Ok(6)
            }
        }
        let key = read_key(BufReader::new(Open(false))).unwrap().unwrap();
        assert_eq!(key.as_str(), "KEY-1");
    }

    #[test]
    fn a_key_is_found_in_the_saved_output_of_a_command() {
        let saved = "Swarm updated.\r\n\r\n    skep swarm join --token SWMTKN-1-a-b m:2377\r\n# SWMKEY-1-old\n  SWMKEY-1-a+/b\r\nStore it.";
        for (text, prefix, expected) in [
            (saved, UNLOCK_KEY_PREFIX, "SWMKEY-1-a+/b"),
            (saved, JOIN_TOKEN_PREFIX, "SWMTKN-1-a-b"),
            ("KEY='SWMKEY-1-x'\n", UNLOCK_KEY_PREFIX, "SWMKEY-1-x"),
            ("no key\nat all\n", UNLOCK_KEY_PREFIX, "no key"),
        ] {
            let found = read_prefixed_key(text.as_bytes(), prefix).unwrap().unwrap();
            assert_eq!((found.as_str(), find_key(text, prefix)), (expected, Some(expected)));
        }
    }
}
