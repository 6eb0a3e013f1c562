//! Errors that name their cause and their file.

use std::io;

pub fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Adds the path to an error, and keeps its kind.
pub fn at(path: &[u8]) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("/{}: {error}", path.escape_ascii()))
}
