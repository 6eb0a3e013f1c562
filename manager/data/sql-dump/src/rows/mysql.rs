//! Reads the tables and rows of a dump of MySQL or MariaDB. The rows of a table are in the
//! `INSERT`s after its comment "Dumping data".

use std::io::{self, BufRead, Read as _};

use super::{CONNECTED, Contents, Databases, DumpedDatabase, Table};
use crate::lines::{MySqlQuotes, Quotes as _, read_line_start, read_rest_of_sql, skip_rest};

/// The server changes the tables of this database by itself.
const SYSTEM_DATABASE: &[u8] = b"`mysql`";
/// A dump with `--compatible=ansi` has its names in double quotes. Backticks work in both modes.
const SQL_MODE: &[u8] = b"set sql_mode = 'ANSI_QUOTES';\n";

pub fn read(dump: &mut impl BufRead) -> io::Result<Contents> {
    let (mut databases, mut line) = (Databases::default(), Vec::new());
    let (mut settings, mut has_history) = (SQL_MODE.to_vec(), false);
    let mut table_name = Vec::new();

    while read_line_start(dump, &mut line)? {
        if line.starts_with(b"INSERT ") || line.starts_with(b"REPLACE ") {
            let rows = count_values(&mut line.as_slice().chain(&mut *dump))?;
            if let Some(table) = databases.current().tables.get_mut(&table_name) {
                table.rows += rows;
            }
        } else if let Some(start) = line.strip_prefix(b"-- Dumping data for table ") {
            table_name = read_name_in_comment(dump, start)?;
            let database = databases.current();
            database.settings.clone_from(&settings);
            let has_history = std::mem::take(&mut has_history);
            database.tables.insert(table_name.clone(), Table { has_history, ..Table::default() });
        } else if line.starts_with(b"--") {
            skip_rest(dump, &line)?;
            if line.starts_with(b"-- MySQL dump") || line.starts_with(b"-- MariaDB dump") {
                databases.begin_dump();
            }
        } else if line == b"DELIMITER ;;\n" {
            skip_routines(dump)?;
        } else {
            read_rest_of_sql(dump, &mut line, MySqlQuotes::default())?;
            let text = line.trim_ascii_end();
            let text = text.strip_suffix(b";").unwrap_or(text);
            if let Some(name) = text.strip_prefix(b"USE ") {
                let confirm = format!("select '{CONNECTED}' from dual where database() <> '';\n");
                databases.enter(name).connect = [&settings, &line, confirm.as_bytes()].concat();
            } else if text.starts_with(b") ENGINE=") {
                // This line ends the definition of a table.
                has_history = text.ends_with(b" WITH SYSTEM VERSIONING");
            } else if [b"/*!40101 SET NAMES ", b"/*!50503 SET NAMES "]
                .iter()
                .any(|start| text.starts_with(*start))
            {
                settings = [SQL_MODE, &line].concat();
            }
        }
    }

    let mut databases = databases.all;
    let is_of_system = |one: &DumpedDatabase| one.name.as_deref() == Some(SYSTEM_DATABASE);
    let has_system_tables = databases.iter().any(|one| is_of_system(one) && !one.tables.is_empty());
    databases.retain(|one| !is_of_system(one));
    Ok(Contents { databases, has_system_tables, ..Contents::default() })
}

/// Reads a name that ends a comment. After each newline in the name, the comment continues.
fn read_name_in_comment(dump: &mut impl BufRead, start: &[u8]) -> io::Result<Vec<u8>> {
    let (mut name, mut line) = (start.to_vec(), Vec::new());
    let mut quotes = MySqlQuotes::default();
    let mut is_open = |text: &[u8]| text.iter().fold(false, |_, byte| quotes.is_quoted(*byte));

    let mut part = start;
    while is_open(part) && read_line_start(dump, &mut line)? {
        part = line.strip_prefix(b"-- ").unwrap_or(&line);
        name.extend(part);
    }
    Ok(name.trim_ascii_end().to_vec())
}

/// Skips triggers, events or routines. They have the user's own text, with any comments and quotes.
fn skip_routines(dump: &mut impl BufRead) -> io::Result<()> {
    let mut line = Vec::new();
    while read_line_start(dump, &mut line)? && line != b"DELIMITER ;\n" {
        skip_rest(dump, &line)?;
    }
    Ok(())
}

/// Reads an `INSERT` to its end, and counts the lists in brackets after `VALUES`.
fn count_values(statement: &mut impl BufRead) -> io::Result<u64> {
    let (mut quotes, mut depth) = (MySqlQuotes::default(), 0_u32);
    let (mut rows, mut last_letter) = (0, b' ');
    for byte in statement.bytes() {
        match byte? {
            byte if quotes.is_quoted(byte) => {}
            b'(' => {
                // The list of columns follows `INTO` and a quoted name.
                rows += u64::from(depth == 0 && last_letter == b'S');
                depth = depth.saturating_add(1);
            }
            b')' => depth = depth.saturating_sub(1),
            b';' => break,
            letter @ b'A'..=b'Z' if depth == 0 => last_letter = letter,
            _ => {}
        }
    }
    Ok(rows)
}
