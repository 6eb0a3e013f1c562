//! The checksum of an archive. It is in comments of global pax headers, which tar programs ignore.
//!
//! The first header announces the checksum, so that an archive without its end is noticed. The
//! second one follows the last file, and has the hash of all bytes before it.

use std::io::{self, Read, Write};

use twox_hash::XxHash3_128;

use super::{CREATE_AGAIN, pax::Pax};
use crate::error::invalid;

pub const COMMENT_KEY: &str = "comment";
pub const ANNOUNCEMENT: &str = "skep-checksum follows";
const PREFIX: &str = "skep-checksum xxh3-128 ";

/// Formats the archive comment that carries this hash.
pub fn comment(hash: u128) -> String {
    format!("{PREFIX}{hash:032x}")
}

/// Hashes all that is read or written.
pub struct Hashed<T> {
    inner: T,
    hasher: XxHash3_128,
}

impl<T> Hashed<T> {
    pub fn new(inner: T) -> Hashed<T> {
        Hashed { inner, hasher: XxHash3_128::new() }
    }

    pub fn hash(&self) -> u128 {
        self.hasher.finish_128()
    }
}

impl<T: Read> Read for Hashed<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.hasher.write(&buffer[..count]);
        Ok(count)
    }
}

impl<T: Write> Write for Hashed<T> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let count = self.inner.write(data)?;
        self.hasher.write(&data[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Whether a reader has seen an archive's checksum announced, and whether it has verified it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Checksum {
    Absent,
    Announced,
    Verified,
}

impl Checksum {
    /// Returns the checksum state after a global header with these records. `hash` covers all bytes
    /// before the header.
    pub fn after_header(self, records: &[u8], hash: u128) -> io::Result<Checksum> {
        let pax = Pax::decode(records).unwrap_or_default();
        match pax.get(COMMENT_KEY).unwrap_or_default() {
            _ if self == Checksum::Verified => Err(appended()),
            text if text == ANNOUNCEMENT.as_bytes() => Ok(Checksum::Announced),
            text if text == comment(hash).as_bytes() => Ok(Checksum::Verified),
            text if text.starts_with(PREFIX.as_bytes()) => {
                Err(changed("the archive does not match its checksum"))
            }
            _ => Ok(self),
        }
    }
}

pub fn missing() -> io::Error {
    changed("the checksum at the end of the archive is missing")
}

pub fn appended() -> io::Error {
    changed("the archive has more data after its checksum")
}

fn changed(what: &str) -> io::Error {
    invalid(&format!(
        "{what}, so it is damaged or was changed after the export; use another copy, or if you \
         have changed it on purpose, {CREATE_AGAIN}"
    ))
}
