//! Decodes text files: UTF-8, and UTF-16 with a byte-order mark, with any line ends.
//! Other encodings cannot be detected reliably, so they are rejected with the number of the first
//! invalid line.

use std::{
    convert::Infallible,
    io::{self, Read},
};

use encoding_rs::{Encoding, UTF_8};
use zeroize::Zeroizing;

/// Maximum length. A service spec has at most 1 MiB.
pub const TEXT_BYTES_MAX: u64 = 4 << 20;

/// Why a text cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum TextError {
    /// Reading failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// Longer than [`TEXT_BYTES_MAX`].
    #[error("it is larger than {} MiB", TEXT_BYTES_MAX >> 20)]
    TooLarge,
    /// Another encoding, such as Latin-1.
    #[error("line {line} is neither UTF-8 nor UTF-16: save the text as UTF-8")]
    Encoding {
        /// The line number, counted from 1.
        line: usize,
    },
    /// A character that text does not contain.
    #[error("line {line} contains a NUL character: this is not a text file")]
    Binary {
        /// The line number, counted from 1.
        line: usize,
    },
    /// No line end within the limit for a single line.
    #[error("there is no line end in its first 4 KiB")]
    LongLine,
}

/// Reads `source` to its end, up to the maximum length.
pub fn read(source: impl Read) -> Result<Zeroizing<Vec<u8>>, TextError> {
    let mut bytes = Zeroizing::new(Vec::new());
    source.take(TEXT_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > TEXT_BYTES_MAX { Err(TextError::TooLarge) } else { Ok(bytes) }
}

/// Decodes a text, removes a byte-order mark, and converts line ends to `\n`.
pub fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, TextError> {
    Ok(Zeroizing::new(decode_keeping_crlf(bytes)?.replace("\r\n", "\n")))
}

/// Decodes text like [`decode`], but leaves `\r\n` unchanged.
pub fn decode_keeping_crlf(bytes: &[u8]) -> Result<Zeroizing<String>, TextError> {
    let bytes = to_utf8(bytes)?;
    let text = std::str::from_utf8(&bytes)
        .map_err(|error| TextError::Encoding { line: line_at(&bytes, error.valid_up_to()) })?;
    if let Some(at) = text.find('\0') {
        return Err(TextError::Binary { line: line_at(text.as_bytes(), at) });
    }
    Ok(Zeroizing::new(text.to_owned()))
}

/// Removes a byte-order mark, and converts UTF-16 to UTF-8. Other encodings are left unchanged,
/// because PEM files may have comments in any encoding.
pub fn to_utf8(bytes: &[u8]) -> Result<Zeroizing<Vec<u8>>, TextError> {
    let (encoding, mark_length) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let bytes = &bytes[mark_length..];
    let mut text = Zeroizing::new(if encoding == UTF_8 {
        bytes.to_vec()
    } else {
        let (text, has_errors) = encoding.decode_without_bom_handling(bytes);
        if has_errors {
            let position = text.find(char::REPLACEMENT_CHARACTER).unwrap_or(0);
            return Err(TextError::Encoding { line: line_at(text.as_bytes(), position) });
        }
        text.into_owned().into_bytes()
    });

    // Some old systems end lines with a carriage return only.
    if !text.contains(&b'\n') {
        text.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
    }
    Ok(text)
}

/// Trims a value of a comma-separated option, because users add spaces after commas.
pub fn trimmed(text: &str) -> Result<String, Infallible> {
    Ok(text.trim().to_owned())
}

/// Returns the number of the line that contains the byte at `position`, counted from 1.
fn line_at(text: &[u8], position: usize) -> usize {
    1 + text[..position].iter().filter(|byte| **byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    const UTF8_MARK: &[u8] = b"\xEF\xBB\xBF";
    const UTF16_LE_MARK: &[u8] = b"\xFF\xFE";
    const UTF16_BE_MARK: &[u8] = b"\xFE\xFF";
    const TEXT: &str = "A=1\nÜ=ä\n";

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        let little = utf16(TEXT, u16::to_le_bytes);
        let big = utf16(TEXT, u16::to_be_bytes);
        for (saved, bytes) in [
            ("as UTF-8", TEXT.as_bytes().to_vec()),
            ("with a mark", [UTF8_MARK, TEXT.as_bytes()].concat()),
            ("with CRLF", TEXT.replace('\n', "\r\n").into_bytes()),
            ("with CR", TEXT.replace('\n', "\r").into_bytes()),
            ("as UTF-16, little end first", [UTF16_LE_MARK, &little].concat()),
            ("as UTF-16, big end first", [UTF16_BE_MARK, &big].concat()),
        ] {
            assert_eq!(decode(&bytes).unwrap().as_str(), TEXT, "{saved}");
        }
        assert_eq!(decode(b"").unwrap().as_str(), "");
    }

    #[test]
    fn what_is_no_text_is_refused_with_its_line() {
        let refused = |bytes: &[u8]| decode(bytes).unwrap_err().to_string();
        let latin1 = "line 2 is neither UTF-8 nor UTF-16: save the text as UTF-8";
        assert_eq!(refused(b"A=1\nB=M\xFCller\n"), latin1);
        assert_eq!(refused(b"\xFF\xFEA\0\n\0B\0="), latin1);
        assert!(refused(&utf16("password", u16::to_le_bytes)).contains("NUL"));
        assert_eq!(
            refused(b"A=1\nB=\0\n"),
            "line 2 contains a NUL character: this is not a text file"
        );
    }

    #[test]
    fn remarks_in_another_encoding_stay_as_they_are() {
        let pem = b"subject=M\xFCller\r\n-----BEGIN CERTIFICATE-----\r\n";
        assert_eq!(to_utf8(pem).unwrap().as_slice(), pem);
    }

    #[test]
    fn a_text_without_end_is_refused() {
        let refused = read(io::repeat(b'x')).unwrap_err();
        assert_eq!(refused.to_string(), "it is larger than 4 MiB");
    }
}
