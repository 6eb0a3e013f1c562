//! Reads the fields of an encoded message one by one, to avoid decoding all of it.

use prost::{
    DecodeError,
    encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field},
};

/// The value of a field.
pub(crate) enum Field<'a> {
    /// An integer, enum or boolean.
    Varint(u64),
    /// A message, string or bytes.
    Delimited(&'a [u8]),
    /// Any other type.
    Other,
}

/// Removes the next field from the front of a message, and returns its number and value; `None` at
/// the end.
pub(crate) fn next_field<'a>(rest: &mut &'a [u8]) -> Result<Option<(u32, Field<'a>)>, DecodeError> {
    if rest.is_empty() {
        return Ok(None);
    }
    let (tag, wire_type) = decode_key(rest)?;
    let before = *rest;
    if wire_type == WireType::Varint {
        return Ok(Some((tag, Field::Varint(decode_varint(rest)?))));
    }
    skip_field(wire_type, tag, rest, DecodeContext::default())?;
    if wire_type != WireType::LengthDelimited {
        return Ok(Some((tag, Field::Other)));
    }
    let mut value = &before[..before.len() - rest.len()];
    decode_varint(&mut value)?;
    Ok(Some((tag, Field::Delimited(value))))
}
