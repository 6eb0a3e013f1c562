//! Recognizes SQL dumps that lack their end. `psql` and `mysql` load many of those without an
//! error.

use std::{fs::File, io, os::unix::fs::FileExt as _, path::Path};

/// What a program writes at the beginning, and at the end.
const MARKS: [(&str, &str); 4] = [
    ("-- PostgreSQL database cluster dump", "-- PostgreSQL database cluster dump complete"),
    ("-- PostgreSQL database dump", "-- PostgreSQL database dump complete"),
    ("-- MySQL dump", "-- Dump completed"),
    ("-- MariaDB dump", "-- Dump completed"),
];
const HEAD_BYTES: u64 = 256;
/// A command may print more after the dump.
const TAIL_BYTES: u64 = 4096;

/// Why the dump is incomplete; `None` if it is complete, or has another format.
pub fn find(path: &Path) -> io::Result<Option<String>> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let read = |start: u64, length: u64| {
        let mut bytes = vec![0; length.min(size) as usize];
        file.read_exact_at(&mut bytes, start).map(|()| String::from_utf8_lossy(&bytes).into_owned())
    };
    let head = read(0, HEAD_BYTES)?;
    let tail = read(size.saturating_sub(TAIL_BYTES), TAIL_BYTES)?;
    let marks = MARKS.into_iter().find(|(first, _)| head.contains(first));
    let missing = marks.filter(|(_, last)| !tail.contains(last));
    Ok(missing.map(|(_, last)| format!("the dump is cut: it does not end with '{last}'")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_dump_without_its_last_line_is_cut() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let rows = "1\n".repeat(9000);
        for (first, last, is_cut) in [
            (
                "--\n-- PostgreSQL database dump\n",
                "-- PostgreSQL database dump complete\n--\n",
                false,
            ),
            ("--\n-- PostgreSQL database dump\n", "", true),
            (
                "-- PostgreSQL database cluster dump\n",
                "-- PostgreSQL database dump complete\n",
                true,
            ),
            ("-- MySQL dump 10.13\n", "-- Dump completed on 2027-01-01\n", false),
            ("PGDMP", "", false),
        ] {
            std::fs::write(&file, [first, &rows, last].concat()).unwrap();
            assert_eq!(find(file.path()).unwrap().is_some(), is_cut, "{first}{last}");
        }
    }
}
