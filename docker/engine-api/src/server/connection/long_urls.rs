//! Shortens request targets that hyper would refuse, before hyper reads them.
//!
//! dockerode repeats the whole body of a request in its query, and Go accepts 1 MiB. A `Uri` cannot
//! hold more than 64 KiB. The fields of a body begin with a capital, and no parameter of Docker's
//! API does, so they can be left out. A target that is still too long gets hyper's 414.

use std::mem::take;

/// Go's limit for the head of a request.
pub const LINE_BYTES_MAX: usize = 1 << 20;
/// The longest `Uri`.
const TARGET_BYTES_MAX: usize = 65_534;

/// Follows the requests of an HTTP/1 connection, to find their first lines.
#[derive(Default)]
pub struct Requests {
    part: Part,
    /// The incomplete line. Only a request line is held back.
    line: Vec<u8>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Part {
    #[default]
    RequestLine,
    Headers {
        body_bytes: u64,
    },
    Body {
        bytes_left: u64,
    },
    /// All further input passes as it is.
    Unknown,
}

impl Requests {
    /// Takes the next input, and returns what hyper gets of it now.
    pub fn feed(&mut self, mut input: &[u8]) -> Vec<u8> {
        let mut output = Vec::with_capacity(input.len());
        while !input.is_empty() {
            let length = match self.part {
                Part::Unknown => input.len(),
                Part::Body { bytes_left } => bytes_left.min(input.len() as u64) as usize,
                _ => input.iter().position(|byte| *byte == b'\n').map_or(input.len(), |at| at + 1),
            };
            let (piece, rest) = input.split_at(length);
            input = rest;
            if self.part != Part::RequestLine {
                output.extend_from_slice(piece);
            }
            if self.passes(length) {
                self.skip(length);
                continue;
            }
            self.line.extend_from_slice(piece);
            if self.line.len() > LINE_BYTES_MAX {
                output.extend(self.stop());
            } else if piece.ends_with(b"\n") {
                output.extend(self.end_line());
            }
        }
        output
    }

    /// Whether the next bytes need no look. The caller may read them itself, and [`skip`] them.
    ///
    /// [`skip`]: Self::skip
    pub fn passes(&self, count: usize) -> bool {
        match self.part {
            Part::Unknown => true,
            Part::Body { bytes_left } => bytes_left >= count as u64,
            Part::RequestLine | Part::Headers { .. } => false,
        }
    }

    pub fn skip(&mut self, count: usize) {
        if let Part::Body { bytes_left } = self.part {
            self.part = body(bytes_left.saturating_sub(count as u64));
        }
    }

    /// Lets all further input pass, and returns what was held back.
    pub fn stop(&mut self) -> Vec<u8> {
        let (part, line) = (std::mem::replace(&mut self.part, Part::Unknown), take(&mut self.line));
        if part == Part::RequestLine { line } else { Vec::new() }
    }

    /// Returns the line if it was held back.
    fn end_line(&mut self) -> Vec<u8> {
        let line = take(&mut self.line);
        if let Part::Headers { body_bytes } = self.part {
            self.part = after_header(&String::from_utf8_lossy(&line), body_bytes);
            return Vec::new();
        }
        match line.trim_ascii_end() {
            [] => line,
            text if text.ends_with(b" HTTP/1.1") => {
                self.part = Part::Headers { body_bytes: 0 };
                shortened(&line).unwrap_or(line)
            }
            _ => {
                self.part = Part::Unknown;
                line
            }
        }
    }
}

fn body(bytes_left: u64) -> Part {
    if bytes_left == 0 { Part::RequestLine } else { Part::Body { bytes_left } }
}

/// Chunked bodies are uploads of archives. They are not followed, so later requests of that
/// connection have hyper's limit.
fn after_header(line: &str, body_bytes: u64) -> Part {
    match line.split_once(':') {
        None => body(body_bytes),
        Some((name, value)) if name.eq_ignore_ascii_case("content-length") => {
            value.trim().parse().map_or(Part::Unknown, |body_bytes| Part::Headers { body_bytes })
        }
        Some((name, _)) if name.eq_ignore_ascii_case("transfer-encoding") => Part::Unknown,
        Some(_) => Part::Headers { body_bytes },
    }
}

/// `None` if the request line stays as it is.
fn shortened(line: &[u8]) -> Option<Vec<u8>> {
    if line.len() <= TARGET_BYTES_MAX {
        return None;
    }
    let (start, version) = str::from_utf8(line).ok()?.rsplit_once(' ')?;
    let (path, query) = start.split_once('?')?;
    let parameters =
        query.split('&').filter(|it| !it.starts_with(|c: char| c.is_ascii_uppercase()));
    Some(format!("{path}?{} {version}", Vec::from_iter(parameters).join("&")).into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_request_lines_change_however_the_input_is_split() {
        let long = format!("POST /a?Name={}&version=7&Mode=x HTTP/1.1\r\n", "n".repeat(70_000));
        let first =
            format!("POST /b?Name=n HTTP/1.1\r\ncontent-length: {}\r\n\r\n{long}", long.len());
        let upload = format!("PUT /c HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{long}");
        let input = format!("{first}{long}\r\n{upload}");
        let expected = format!("{first}POST /a?version=7 HTTP/1.1\r\n\r\n{upload}");
        for size in [1, 7, 8192, input.len()] {
            let mut requests = Requests::default();
            let output = input.as_bytes().chunks(size).flat_map(|chunk| requests.feed(chunk));
            assert!(output.eq(expected.bytes()), "{size}");
        }
    }

    #[test]
    fn nothing_is_held_back_for_ever() {
        let mut requests = Requests::default();
        let head = b"POST /exec/1/start HTTP/1.1\r\n\r\n";
        assert_eq!(requests.feed(&[&head[..], b"typed"].concat()), head);
        assert_eq!(requests.stop(), b"typed");
        assert_eq!(requests.feed(b"more"), b"more");

        let endless = vec![b'G'; LINE_BYTES_MAX + 1];
        assert!(Requests::default().feed(&endless) == endless);
    }
}
