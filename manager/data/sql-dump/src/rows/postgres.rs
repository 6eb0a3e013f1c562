//! Reads the tables and rows of a dump of PostgreSQL.

use std::io::{self, BufRead, Seek};

use super::{CONNECTED, Contents, Databases, EMPTY_SEARCH_PATH, TIMESCALEDB_COMMENT, Table};
use crate::lines::{PostgresQuotes, Quotes as _, read_line_start, read_rest_of_sql, skip_rest};

const CHUNK_SCHEMA: &[u8] = b"_timescaledb_internal.";

pub fn read(dump: &mut (impl BufRead + Seek)) -> io::Result<Contents> {
    let (mut contents, mut databases) = (Contents::default(), Databases::default());
    let (mut line, mut encoding) = (Vec::new(), Vec::new());

    while read_line_start(dump, &mut line)? {
        if line.starts_with(b"--") || line.starts_with(b"\\") {
            skip_rest(dump, &line)?;
            if line.starts_with(b"-- Dumped by pg_dump ") {
                databases.begin_dump();
            } else if line.starts_with(TIMESCALEDB_COMMENT.as_bytes()) && line.ends_with(b"\n") {
                contents.timescaledb_offsets.push(dump.stream_position()? - line.len() as u64);
            } else if let Some(target) = line.strip_prefix(b"\\connect ") {
                let confirm = format!("select '{CONNECTED}';\n");
                databases.enter(database_name(target)).connect =
                    [&line, confirm.as_bytes()].concat();
            }
            continue;
        }

        let last_byte = read_rest_of_sql(dump, &mut line, PostgresQuotes::default())?;
        let after = |start: &str| line.strip_prefix(start.as_bytes());
        if let Some(rest) = after("CREATE TABLE ").or(after("CREATE UNLOGGED TABLE ")) {
            table(&mut databases, rest, &encoding).rows = 0;
        } else if let Some(rest) = after("COPY ") {
            table(&mut databases, rest, &encoding).rows += count_copied(dump)?;
        } else if let Some(rest) = after("INSERT INTO ") {
            table(&mut databases, rest, &encoding).rows += count_inserted(dump, last_byte)?;
        } else if line.starts_with(b"SET client_encoding = ") {
            encoding.clone_from(&line);
        } else if line.trim_ascii_end() == EMPTY_SEARCH_PATH.as_bytes() {
            contents.search_path_offsets.push(dump.stream_position()? - line.len() as u64);
        }
    }
    Ok(Contents { databases: databases.all, ..contents })
}

/// Returns the table whose name is at the beginning of `text`.
fn table<'d>(databases: &'d mut Databases, text: &[u8], encoding: &[u8]) -> &'d mut Table {
    let mut quotes = PostgresQuotes::default();
    let end = text.iter().position(|byte| !quotes.is_quoted(*byte) && byte.is_ascii_whitespace());
    let name = &text[..end.unwrap_or(text.len())];

    let database = databases.current();
    if database.tables.is_empty() {
        database.settings = [encoding, b"set statement_timeout = 0;\n"].concat();
    }
    let may_expire = name.starts_with(CHUNK_SCHEMA);
    database.tables.entry(name.to_vec()).or_insert(Table { may_expire, ..Table::default() })
}

/// Returns the name in the argument of `\connect`, with its escapes.
fn database_name(target: &[u8]) -> &[u8] {
    let target = target.trim_ascii_end();
    let quoted = target.strip_prefix(b"-reuse-previous=on \"dbname=");
    quoted.and_then(|name| name.strip_suffix(b"\"")).unwrap_or(target)
}

/// Reads the data of a `COPY` to its end. Each row is one line.
fn count_copied(dump: &mut impl BufRead) -> io::Result<u64> {
    let (mut rows, mut line) = (0, Vec::new());
    while read_line_start(dump, &mut line)? && line != b"\\.\n" {
        skip_rest(dump, &line)?;
        rows += 1;
    }
    Ok(rows)
}

/// Reads an `INSERT` whose first line has ended with `last_byte`. Either that line has the only
/// row, or each further line has one.
fn count_inserted(dump: &mut impl BufRead, mut last_byte: u8) -> io::Result<u64> {
    let (mut rows, mut line) = (0, Vec::new());
    while last_byte != b';' && read_line_start(dump, &mut line)? {
        last_byte = read_rest_of_sql(dump, &mut line, PostgresQuotes::default())?;
        rows += 1;
    }
    Ok(rows.max(1))
}
