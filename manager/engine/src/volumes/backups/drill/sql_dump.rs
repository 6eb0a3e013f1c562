//! What Skep knows of the plain dumps of PostgreSQL, MySQL and MariaDB. `psql` and `mysql` load a
//! dump that lacks its end without an error, and `psql` exits with 0 after any error.

use std::{
    fs::File,
    io::{self, BufRead},
    os::unix::fs::FileExt as _,
    path::Path,
};

use crate::volumes::backups::exec::one_line;

const HEAD_BYTES: u64 = 256;
/// A command may print more after the dump.
const TAIL_BYTES: u64 = 4096;

/// Defines `value`, which reads a variable of the official images, or the file that it names.
const VALUE: &str = r#"value() {
  for name; do
    if file=$(printenv "${name}_FILE"); then cat "$file"; return; fi
    if printenv "$name"; then return; fi
  done
}"#;
/// Both use TCP, on which the temporary server of a new database does not listen.
const LOAD_POSTGRES: &str = r#"user=$(value POSTGRES_USER)
PGPASSWORD=$(value POSTGRES_PASSWORD) exec psql -Xq -h 127.0.0.1 -U "${user:-postgres}" -d postgres"#;
const LOAD_MYSQL: &str = r#"client=$(command -v mariadb || echo mysql)
MYSQL_PWD=$(value MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD) exec "$client" -h 127.0.0.1 -u root"#;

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
        Ok(Some(format!("the dump is cut: it does not end with '{last}'")))
    }

    /// The command that loads the dump in an official image. It chooses no database, because the
    /// variables may name another one than the dump has. So `mysql` refuses a dump that names none.
    pub fn default_load(self) -> Option<String> {
        match self {
            Format::PostgresServer => Some(format!("{VALUE}\n{LOAD_POSTGRES}")),
            Format::MySql => Some(format!("{VALUE}\n{LOAD_MYSQL}")),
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
