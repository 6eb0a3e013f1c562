//! Reads user input in the same way for all programs: text files in any common encoding, keys,
//! durations, amounts of CPU and memory, and environment variables for options.
//!
//! The input may be a secret, so it is wiped when dropped.

#![forbid(unsafe_code)]

mod assignments;
pub mod duration;
mod invalid_value;
mod key;
pub mod quantities;
mod text;
mod variables;

pub use assignments::{InvalidLine, assignment, assignments};
pub use invalid_value::InvalidValue;
pub use key::{
    JOIN_TOKEN_PREFIX, UNLOCK_KEY_PREFIX, find_key, find_url, key_line, read_key, read_line,
    read_prefixed_key,
};
pub use text::{TEXT_BYTES_MAX, TextError, decode, decode_keeping_crlf, read, to_utf8, trimmed};
pub use variables::without_empty_variables;
