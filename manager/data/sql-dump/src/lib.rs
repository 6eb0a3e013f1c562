//! What Skep knows of the plain dumps of PostgreSQL, MySQL and MariaDB. `psql` and `mysql` load a
//! dump that lacks its end without an error, and `psql` exits with 0 after any error.

#![forbid(unsafe_code)]

pub mod errors;
mod lines;
pub mod notes;
mod prepared;
pub mod rows;

use std::{
    fs::File,
    io::{self, BufReader},
    os::unix::fs::FileExt as _,
    path::Path,
};

use skep_objects::backups::databases::Database;

use self::lines::{read_line_start, skip_rest};
pub use self::prepared::Dump;

const HEAD_BYTES: u64 = 256;
const TAIL_BYTES: u64 = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// The output of `pg_dumpall`.
    PostgresServer,
    /// The output of `pg_dump`, which lacks the roles.
    PostgresDatabase,
    /// The output of `mysqldump` or `mariadb-dump`.
    MySql,
    Unknown,
}

impl Format {
    pub fn of(path: &Path) -> io::Result<Format> {
        let head = read(&File::open(path)?, 0, HEAD_BYTES)?;
        Ok(if head.contains("-- PostgreSQL database cluster dump") {
            Format::PostgresServer
        } else if head.contains("-- PostgreSQL database dump") {
            Format::PostgresDatabase
        } else if head.contains("-- MySQL dump") || head.contains("-- MariaDB dump") {
            Format::MySql
        } else {
            Format::Unknown
        })
    }

    /// Returns the comment with which a complete dump ends.
    fn last_line(self) -> Option<&'static str> {
        match self {
            Format::PostgresServer => Some("-- PostgreSQL database cluster dump complete"),
            Format::PostgresDatabase => Some("-- PostgreSQL database dump complete"),
            Format::MySql => Some("-- Dump completed"),
            Format::Unknown => None,
        }
    }

    pub fn is_postgres(self) -> bool {
        matches!(self, Format::PostgresServer | Format::PostgresDatabase)
    }

    /// Says why the dump is incomplete; `None` if it is complete, or has an unknown format.
    pub fn missing_end(self, path: &Path) -> io::Result<Option<String>> {
        let Some(last) = self.last_line() else { return Ok(None) };
        let file = File::open(path)?;
        let start = file.metadata()?.len().saturating_sub(TAIL_BYTES);
        if read(&file, start, TAIL_BYTES)?.contains(last) {
            return Ok(None);
        }
        // A command may print more after the dump, such as another one.
        let (mut lines, mut line) = (BufReader::new(file), Vec::new());
        while read_line_start(&mut lines, &mut line)? {
            if line.starts_with(last.as_bytes()) {
                return Ok(None);
            }
            skip_rest(&mut lines, &line)?;
        }
        Ok(Some(format!("the dump is cut: it does not end with '{last}'")))
    }

    /// The database that has made the dump.
    pub fn database(self) -> Option<Database> {
        match self {
            Format::PostgresServer | Format::PostgresDatabase => Some(Database::Postgres),
            Format::MySql => Some(Database::MySql),
            Format::Unknown => None,
        }
    }

    /// The database whose client loads the dump without help from the user.
    pub fn loader(self) -> Option<Database> {
        self.database().filter(|_| self != Format::PostgresDatabase)
    }
}

fn read(file: &File, start: u64, length: u64) -> io::Result<String> {
    let mut bytes = vec![0; length.min(file.metadata()?.len()) as usize];
    file.read_exact_at(&mut bytes, start)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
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
            (
                "-- PostgreSQL database cluster dump\n-- PostgreSQL database cluster dump complete\n",
                "-- PostgreSQL database dump complete\n",
                false,
            ),
            ("PGDMP", "", false),
        ] {
            std::fs::write(&file, [first, &rows, last].concat()).unwrap();
            let missing = Format::of(file.path()).unwrap().missing_end(file.path()).unwrap();
            assert_eq!(missing.is_some(), is_cut, "{first}{last}");
        }
    }
}
