//! What Skep knows of the plain dumps of PostgreSQL, MySQL and MariaDB. `psql` and `mysql` load a
//! dump that lacks its end without an error, and `psql` exits with 0 after any error.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read as _},
    os::unix::fs::FileExt as _,
    path::Path,
};

use skep_objects::databases::Database;

use super::exec::one_line;

const HEAD_BYTES: u64 = 256;
/// Longer lines are data, and only their beginning is kept.
const LINE_BYTES_MAX: u64 = 4096;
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

    /// Why the dump is incomplete; `None` if it is complete, or has an unknown format.
    pub fn missing_end(self, path: &Path) -> io::Result<Option<String>> {
        let last = match self {
            Format::PostgresServer => "-- PostgreSQL database cluster dump complete",
            Format::PostgresDatabase => "-- PostgreSQL database dump complete",
            Format::MySql => "-- Dump completed",
            Format::Unknown => return Ok(None),
        };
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

    /// The database whose client loads the dump without help from the user.
    pub fn database(self) -> Option<Database> {
        match self {
            Format::PostgresServer => Some(Database::Postgres),
            Format::MySql => Some(Database::MySql),
            Format::PostgresDatabase | Format::Unknown => None,
        }
    }

    /// The first error in the output of a load that leaves the database incomplete.
    pub fn first_error(self, output: impl BufRead) -> io::Result<Option<String>> {
        for line in output.split(b'\n') {
            let line = one_line(&line?);
            if line.split_once("ERROR: ").is_some_and(|(_, text)| self.is_harmful(text.trim())) {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }

    fn is_harmful(self, error: &str) -> bool {
        if matches!(self, Format::MySql | Format::Unknown) {
            return false;
        }
        let is_of_role = error.starts_with("role ");
        // The image has created its user and its database.
        if error.ends_with(" already exists") {
            return !is_of_role && !error.starts_with("database ");
        }
        // A dump with `--clean` drops what an empty database lacks. If something is missing because
        // it could not be created, that was an error of its own. But only `pg_dumpall` creates
        // roles.
        if error.ends_with(" does not exist") {
            return is_of_role && self == Format::PostgresDatabase;
        }
        error != "current user cannot be dropped"
    }
}

/// Reads a line, or the beginning of a long one. Returns false at the end of the input.
pub fn read_line_start(input: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    Ok(input.take(LINE_BYTES_MAX).read_until(b'\n', line)? > 0)
}

/// Skips what [`read_line_start`] has left of its line.
pub fn skip_rest(input: &mut impl BufRead, line: &[u8]) -> io::Result<()> {
    if line.ends_with(b"\n") { Ok(()) } else { input.skip_until(b'\n').map(drop) }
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

    #[test]
    fn an_error_of_psql_counts_unless_the_database_is_complete_after_it() {
        use Format::{PostgresDatabase, PostgresServer};
        for (format, error, counts) in [
            (PostgresServer, r#"role "postgres" already exists"#, false),
            (PostgresServer, r#"database "shop" already exists"#, false),
            (PostgresServer, r#"relation "orders" already exists"#, true),
            (PostgresServer, r#"role "app" does not exist"#, false),
            (PostgresDatabase, r#"role "app" does not exist"#, true),
            (PostgresDatabase, r#"table "orders" does not exist"#, false),
            (PostgresServer, "current user cannot be dropped", false),
            (PostgresServer, r#"extension "vector" is not available"#, true),
            (Format::Unknown, "anything", false),
        ] {
            let output = format!("NOTICE:  a\npsql:<stdin>:14: ERROR:  {error}\n");
            assert_eq!(format.first_error(output.as_bytes()).unwrap().is_some(), counts, "{error}");
        }
    }
}
