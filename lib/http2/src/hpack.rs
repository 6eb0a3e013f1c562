//! Header compression (RFC 7541). Pure.
//!
//! Responses are written without compression: they have two or three short fields.

use std::borrow::Cow;

use httlib_huffman::DecoderSpeed;

use crate::error::{Code, ProtocolError};

/// The size of the dynamic table for a client's headers. Go's clients add the timeout of each call,
/// which is never the same, so a table of any size fills up.
pub const TABLE_BYTES: u32 = 1024;
/// The size that a client may use until it has seen ours.
const DEFAULT_TABLE_BYTES: usize = 4096;
/// The bytes that a field counts towards the table size, besides its name and value.
const FIELD_OVERHEAD_BYTES: usize = 32;
/// Begins the first header block of a server: its table has the size zero, whatever the client
/// allows.
pub const NO_TABLE: u8 = 0x20;

/// The fields with the indexes 1 to 61 (appendix A).
#[rustfmt::skip]
static STATIC_TABLE: [(&str, &str); 61] = [
    (":authority", ""), (":method", "GET"), (":method", "POST"), (":path", "/"), (":path", "/index.html"),
    (":scheme", "http"), (":scheme", "https"), (":status", "200"), (":status", "204"), (":status", "206"),
    (":status", "304"), (":status", "400"), (":status", "404"), (":status", "500"), ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"), ("accept-language", ""), ("accept-ranges", ""), ("accept", ""),
    ("access-control-allow-origin", ""), ("age", ""), ("allow", ""), ("authorization", ""), ("cache-control", ""),
    ("content-disposition", ""), ("content-encoding", ""), ("content-language", ""), ("content-length", ""),
    ("content-location", ""), ("content-range", ""), ("content-type", ""), ("cookie", ""), ("date", ""), ("etag", ""),
    ("expect", ""), ("expires", ""), ("from", ""), ("host", ""), ("if-match", ""), ("if-modified-since", ""),
    ("if-none-match", ""), ("if-range", ""), ("if-unmodified-since", ""), ("last-modified", ""), ("link", ""),
    ("location", ""), ("max-forwards", ""), ("proxy-authenticate", ""), ("proxy-authorization", ""), ("range", ""),
    ("referer", ""), ("refresh", ""), ("retry-after", ""), ("server", ""), ("set-cookie", ""),
    ("strict-transport-security", ""), ("transfer-encoding", ""), ("user-agent", ""), ("vary", ""), ("via", ""),
    ("www-authenticate", ""),
];

/// The lengths of a field in the dynamic table, in bytes.
#[derive(Debug)]
struct FieldLengths {
    name: u16,
    value: u16,
}

/// Decodes the header blocks of a connection. It must see all of them, in order.
pub struct Decoder {
    /// Names and values of the dynamic table, the oldest first.
    text: Vec<u8>,
    /// The lengths of each name and value in `text`.
    lengths: Vec<FieldLengths>,
    table_bytes_max: usize,
}

impl Decoder {
    pub fn new() -> Decoder {
        Decoder { text: Vec::new(), lengths: Vec::new(), table_bytes_max: DEFAULT_TABLE_BYTES }
    }

    /// Passes each name and value to `field`. Fails as soon as they are larger than `bytes_max`
    /// together.
    pub fn decode(
        &mut self,
        mut block: &[u8],
        bytes_max: usize,
        mut field: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), ProtocolError> {
        let mut bytes = 0;
        let mut emit = |name: &[u8], value: &[u8]| {
            bytes += name.len() + value.len() + FIELD_OVERHEAD_BYTES;
            (bytes <= bytes_max).then(|| field(name, value)).ok_or_else(too_large)
        };

        // Updates of the table size may come only at the start of a block.
        while let [0x20..0x40, ..] = block {
            self.resize(integer(&mut block, 5)?)?;
        }

        // The first byte selects the representation: an indexed field, a literal that is added to
        // the table, or a literal that is not.
        while let Some(first) = block.first() {
            match first {
                0x80.. => {
                    let (name, value) = self.get(integer(&mut block, 7)?)?;
                    emit(name, value)?;
                }
                0x40.. => {
                    let name = self.name(&mut block, 6)?.into_owned();
                    let value = string(&mut block)?;
                    emit(&name, &value)?;
                    self.insert(&name, &value);
                }
                0x20.. => return Err(invalid("the header table is resized after a field")),
                _ => emit(&self.name(&mut block, 4)?, &string(&mut block)?)?,
            }
        }
        Ok(())
    }

    /// Takes the name of a literal field: an index, or zero and a string.
    fn name<'n, 'b: 'n>(
        &'n self,
        block: &mut &'b [u8],
        prefix_bits: u8,
    ) -> Result<Cow<'n, [u8]>, ProtocolError> {
        match integer(block, prefix_bits)? {
            0 => string(block),
            index => Ok(self.get(index)?.0.into()),
        }
    }

    fn get(&self, index: usize) -> Result<(&[u8], &[u8]), ProtocolError> {
        if let Some((name, value)) = STATIC_TABLE.get(index.wrapping_sub(1)) {
            return Ok((name.as_bytes(), value.as_bytes()));
        }
        let mut end = self.text.len();
        for (number, FieldLengths { name, value }) in
            (STATIC_TABLE.len() + 1..).zip(self.lengths.iter().rev())
        {
            let start = end - usize::from(name + value);
            if number == index {
                return Ok(self.text[start..end].split_at(usize::from(*name)));
            }
            end = start;
        }
        Err(invalid("a header index is not in the table"))
    }

    /// A field that is larger than the table empties it.
    fn insert(&mut self, name: &[u8], value: &[u8]) {
        let room =
            self.table_bytes_max.checked_sub(name.len() + value.len() + FIELD_OVERHEAD_BYTES);
        self.evict_to(room.unwrap_or(0));
        if room.is_some() {
            self.text.extend_from_slice(name);
            self.text.extend_from_slice(value);
            self.lengths.push(FieldLengths { name: name.len() as u16, value: value.len() as u16 });
        }
    }

    fn resize(&mut self, bytes: usize) -> Result<(), ProtocolError> {
        if bytes > DEFAULT_TABLE_BYTES {
            return Err(invalid("the header table is larger than allowed"));
        }
        self.table_bytes_max = bytes;
        self.evict_to(bytes);
        Ok(())
    }

    fn evict_to(&mut self, bytes: usize) {
        while self.text.len() + self.lengths.len() * FIELD_OVERHEAD_BYTES > bytes {
            let FieldLengths { name, value } = self.lengths.remove(0);
            self.text.drain(..usize::from(name + value));
        }
    }
}

/// Takes an integer that begins in the low bits of the next byte (section 5.1).
fn integer(block: &mut &[u8], prefix_bits: u8) -> Result<usize, ProtocolError> {
    let mut next = || block.split_off_first().map(|byte| usize::from(*byte)).ok_or_else(cut_off);
    let prefix_max = (1 << prefix_bits) - 1;
    let mut value = next()? & prefix_max;
    if value < prefix_max {
        return Ok(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = next()?;
        value += (byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(invalid("an integer in a header block is too long"))
}

/// Takes a string (section 5.2).
fn string<'b>(block: &mut &'b [u8]) -> Result<Cow<'b, [u8]>, ProtocolError> {
    let is_huffman = matches!(block, [0x80..=0xff, ..]);
    let length = integer(block, 7)?;
    let bytes = block.split_off(..length).ok_or_else(cut_off)?;
    if !is_huffman {
        return Ok(bytes.into());
    }
    let mut text = Vec::with_capacity(2 * length);
    httlib_huffman::decode(bytes, &mut text, DecoderSpeed::FourBits)
        .map_err(|_| invalid("a header has an invalid Huffman code"))?;
    Ok(text.into())
}

/// Appends a field as a literal without indexing (section 6.2.2).
pub fn encode(name: &str, value: &[u8], block: &mut Vec<u8>) {
    block.push(0);
    for text in [name.as_bytes(), value] {
        let mut length = text.len();
        if length >= 0x7f {
            block.push(0x7f);
            length -= 0x7f;
            while length >= 0x80 {
                block.push(length as u8 | 0x80);
                length >>= 7;
            }
        }
        block.push(length as u8);
        block.extend_from_slice(text);
    }
}

fn invalid(reason: &'static str) -> ProtocolError {
    Code::Compression.because(reason)
}

fn cut_off() -> ProtocolError {
    invalid("a header block ends within a field")
}

pub fn too_large() -> ProtocolError {
    Code::EnhanceYourCalm.because("the headers of a call are too large")
}
