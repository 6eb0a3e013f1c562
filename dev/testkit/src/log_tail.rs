//! Reads the end of a log file for error messages.

use std::{
    fs::File,
    io::{Read, Seek, SeekFrom},
    path::Path,
};

/// Maximum bytes to read: enough to see the cause of a failure, and little enough for a terminal.
const TAIL_BYTES_MAX: u64 = 32 << 10;

/// The end of the file, starting with a full line, or the error if it cannot be read.
pub fn log_tail(path: &Path) -> String {
    let read = || {
        let mut file = File::open(path)?;
        let start = file.metadata()?.len().saturating_sub(TAIL_BYTES_MAX);
        file.seek(SeekFrom::Start(start))?;
        let mut bytes = Vec::new();
        file.take(TAIL_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok::<_, std::io::Error>((start > 0, String::from_utf8_lossy(&bytes).into_owned()))
    };
    match read() {
        Ok((true, text)) => match text.split_once('\n') {
            Some((_, whole_lines)) => whole_lines.to_owned(),
            None => text,
        },
        Ok((false, text)) => text,
        Err(error) => format!("<{}: {error}>", path.display()),
    }
}
