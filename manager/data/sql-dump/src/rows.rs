//! Counts the rows of each table in a dump, so that the loaded database can be compared with it.
//! Names stay bytes, because a dump has them in the encoding of their database.

use std::{
    collections::BTreeMap,
    io::{self, BufRead, Read as _, Seek},
};

use super::{Format, read_line_start, skip_rest};

/// The server changes the tables of this database by itself.
const MYSQL_SYSTEM_DATABASE: &[u8] = b"USE `mysql`;";
/// `pg_dump` has this line at its beginning, and after each `\connect`.
pub const EMPTY_SEARCH_PATH: &str = "SELECT pg_catalog.set_config('search_path', '', false);";

/// What one pass over a dump has found.
#[derive(Debug, Default)]
pub struct Contents {
    pub tables: Vec<Table>,
    /// Whether the dump has the system tables of MySQL or MariaDB, and so its accounts.
    pub has_system_tables: bool,
    /// The position of each [`EMPTY_SEARCH_PATH`].
    pub search_path_offsets: Vec<u64>,
}

/// A table of a dump.
#[derive(Debug)]
pub struct Table {
    /// The line of the dump that has chosen its database.
    database_line: Vec<u8>,
    /// The table's name as the dump spells it, including quotes.
    name: Vec<u8>,
    pub rows: u64,
    /// Whether it is a system-versioned table of MariaDB, whose earlier rows a dump can have too.
    has_history: bool,
}

/// What is asked of each table in the database.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Question {
    CountRows,
    /// Reads no row. A restart empties the tables that are in memory, and may run scheduled jobs.
    Exists,
}

impl Contents {
    pub fn of(format: Format, dump: &mut (impl BufRead + Seek)) -> io::Result<Contents> {
        match format {
            Format::PostgresServer | Format::PostgresDatabase => of_postgres(dump),
            Format::MySql => of_mysql(dump),
            Format::Unknown => Ok(Contents::default()),
        }
    }

    /// Returns SQL that prints a line for each table, with its index and a number of rows.
    pub fn queries(&self, question: Question) -> Vec<u8> {
        let condition = if question == Question::Exists { " where 1 = 0;\n" } else { ";\n" };
        let mut script = Vec::new();
        let mut database_line: &[u8] = b"";
        for (index, table) in self.tables.iter().enumerate() {
            if table.database_line != database_line {
                database_line = &table.database_line;
                script.extend([database_line, b"\n"].concat());
            }
            let select = format!("select concat('{index} ', count(*)) from ");
            let period: &[u8] = if table.has_history { b" for system_time all" } else { b"" };
            script.extend([select.as_bytes(), &table.name, period, condition.as_bytes()].concat());
        }
        script
    }

    /// Describes each table that the output of the queries shows to be missing or too short. A
    /// table may have more rows than the dump, which leaves out those of an extension.
    pub fn differences(&self, question: Question, output: &str) -> Vec<String> {
        let parse = |line: &str| {
            let (index, count) = line.trim().split_once(' ')?;
            Some((index.parse::<usize>().ok()?, count.parse::<u64>().ok()?))
        };
        let counts = BTreeMap::from_iter(output.lines().filter_map(parse));

        let mut differences = Vec::new();
        for (index, table) in self.tables.iter().enumerate() {
            let name = String::from_utf8_lossy(&table.name);
            match counts.get(&index) {
                None => differences.push(format!("the table {name:.120}")),
                Some(count) if question == Question::CountRows && *count < table.rows => {
                    let (missing, all) = (table.rows - count, table.rows);
                    differences.push(format!("{missing} of the {all} rows of {name:.120}"));
                }
                Some(_) => {}
            }
        }
        differences
    }
}

/// Reads a dump of PostgreSQL. The rows of a table are the lines between `COPY` and `\.`.
fn of_postgres(dump: &mut (impl BufRead + Seek)) -> io::Result<Contents> {
    let (mut contents, mut line) = (Contents::default(), Vec::new());
    let mut database_line = Vec::new();
    // Without the comments before them, the same lines are a part of a function.
    let (mut is_in_header, mut is_data_next) = (false, false);

    while read_line_start(dump, &mut line)? {
        skip_rest(dump, &line)?;
        let text = line.trim_ascii_end();
        if text.starts_with(b"\\connect ") {
            database_line = text.to_vec();
            is_in_header = true;
        } else if text.starts_with(b"-- Dumped by pg_dump ") {
            is_in_header = true;
        } else if is_in_header && text == EMPTY_SEARCH_PATH.as_bytes() {
            is_in_header = false;
            contents.search_path_offsets.push(dump.stream_position()? - line.len() as u64);
        } else if text.starts_with(b"-- Data for Name: ") {
            is_data_next = true;
        } else if is_data_next && let Some(rest) = text.strip_prefix(b"COPY ") {
            is_data_next = false;
            let (database_line, name) = (database_line.clone(), first_name(rest).to_vec());
            let rows = count_lines(dump)?;
            contents.tables.push(Table { database_line, name, rows, has_history: false });
        }
    }
    Ok(contents)
}

/// Reads the data of a `COPY` to its end.
fn count_lines(dump: &mut impl BufRead) -> io::Result<u64> {
    let (mut rows, mut line) = (0, Vec::new());
    while read_line_start(dump, &mut line)? && line != b"\\.\n" {
        skip_rest(dump, &line)?;
        rows += 1;
    }
    Ok(rows)
}

/// Returns the text before the first space that is not within quotes.
fn first_name(text: &[u8]) -> &[u8] {
    let mut is_quoted = false;
    let end = text.iter().position(|byte| {
        is_quoted ^= *byte == b'"';
        *byte == b' ' && !is_quoted
    });
    &text[..end.unwrap_or(text.len())]
}

/// Reads a dump of MySQL. The rows of a table are in the `INSERT`s between its comment and its
/// triggers.
fn of_mysql(dump: &mut impl BufRead) -> io::Result<Contents> {
    let (mut tables, mut line) = (Vec::<Table>::new(), Vec::new());
    let (mut database_line, mut is_in_data) = (Vec::new(), false);
    let mut has_history = false;

    while read_line_start(dump, &mut line)? {
        if is_in_data
            && line.starts_with(b"INSERT INTO ")
            && let Some(table) = tables.last_mut()
        {
            table.rows += count_values(&mut line.as_slice().chain(&mut *dump))?;
            continue;
        }
        skip_rest(dump, &line)?;
        let text = line.trim_ascii_end();
        if text.starts_with(b"USE `") {
            database_line = text.to_vec();
        } else if text.starts_with(b") ENGINE=") {
            // This line ends the definition of a table.
            has_history = String::from_utf8_lossy(text)
                .trim_end_matches(';')
                .ends_with(" WITH SYSTEM VERSIONING");
        } else if let Some(name) = text.strip_prefix(b"-- Dumping data for table ") {
            let (database_line, name) = (database_line.clone(), name.into());
            tables.push(Table { database_line, name, rows: 0, has_history });
            is_in_data = true;
        } else if text.starts_with(b"DELIMITER ") {
            is_in_data = false;
        }
    }

    let is_of_system = |table: &Table| table.database_line == MYSQL_SYSTEM_DATABASE;
    let has_system_tables = tables.iter().any(is_of_system);
    tables.retain(|table| !is_of_system(table));
    Ok(Contents { tables, has_system_tables, ..Contents::default() })
}

/// Reads an `INSERT` to its end, and counts the lists in brackets after `VALUES`.
fn count_values(statement: &mut impl BufRead) -> io::Result<u64> {
    let (mut quote, mut is_escaped, mut depth) = (None, false, 0_u32);
    let (mut rows, mut last_letter) = (0, b' ');
    for byte in statement.bytes() {
        let byte = byte?;
        match (quote, byte) {
            _ if is_escaped => is_escaped = false,
            (Some(b'\''), b'\\') => is_escaped = true,
            (Some(open), _) if byte == open => quote = None,
            (Some(_), _) => {}
            (None, b'\'' | b'`') => quote = Some(byte),
            (None, b'(') => {
                // The list of columns follows `INTO` and a quoted name.
                rows += u64::from(depth == 0 && last_letter == b'S');
                depth = depth.saturating_add(1);
            }
            (None, b')') => depth = depth.saturating_sub(1),
            (None, b';') => break,
            (None, b'A'..=b'Z') if depth == 0 => last_letter = byte,
            (None, _) => {}
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contents(format: Format, dump: &str) -> Contents {
        Contents::of(format, &mut io::Cursor::new(dump)).unwrap()
    }

    fn counted(format: Format, dump: &str) -> (String, Vec<u64>) {
        let contents = contents(format, dump);
        let queries = String::from_utf8(contents.queries(Question::CountRows)).unwrap();
        (queries, contents.tables.iter().map(|table| table.rows).collect())
    }

    #[test]
    fn the_rows_of_postgres_are_counted_without_the_text_of_functions() {
        let long = "x".repeat(9000);
        let dump = format!(
            "\\connect shop\nCOPY in_function FROM stdin;\n-- Data for Name: a b\n\n\
             COPY public.\"a b\" (id) FROM stdin;\n{long}\n-- Data for Name: row\n\\\\.\n\\.\n\
             \\connect blog\n-- Data for Name: c\nCOPY public.c  FROM stdin;\n\\.\n"
        );
        let script = "\\connect shop\nselect concat('0 ', count(*)) from public.\"a b\";\n\
                      \\connect blog\nselect concat('1 ', count(*)) from public.c;\n";
        assert_eq!(counted(Format::PostgresServer, &dump), (script.into(), vec![3, 0]));
    }

    #[test]
    fn only_the_search_path_in_the_header_of_a_database_is_found() {
        let header = "-- Dumped by pg_dump version 17\n";
        let dump = format!("{header}{EMPTY_SEARCH_PATH}\nCREATE FUNCTION\n{EMPTY_SEARCH_PATH}\n");
        let offsets = contents(Format::PostgresServer, &dump).search_path_offsets;
        assert_eq!(offsets, [header.len() as u64]);
    }

    #[test]
    fn the_rows_of_mysql_are_counted_without_brackets_in_text_and_without_triggers() {
        let long = "),(".repeat(3000);
        let dump = format!(
            "USE `mysql`;\n-- Dumping data for table `user`\nINSERT INTO `user` VALUES (1);\n\
             USE `shop`;\n-- Dumping data for table `S(`\n\
             INSERT INTO `S(` (`id`) VALUES (1,'a\\';{long}'),(2,NULL);\n\
             INSERT INTO `S(` VALUES\n(3,'\\\\'),\n(4,POINT(1,2));\n\
             DELIMITER ;;\nINSERT INTO `log` VALUES (1);\n"
        );
        let script = "USE `shop`;\nselect concat('0 ', count(*)) from `S(`;\n";
        assert_eq!(counted(Format::MySql, &dump), (script.into(), vec![4]));
        assert!(contents(Format::MySql, &dump).has_system_tables);
    }

    #[test]
    fn a_missing_row_or_table_is_a_difference() {
        let table = |name: &str, rows| Table {
            database_line: Vec::new(),
            name: name.into(),
            rows,
            has_history: false,
        };
        let contents =
            Contents { tables: vec![table("orders", 2), table("users", 0)], ..Contents::default() };

        for (question, output, expected) in [
            (Question::CountRows, "0 2\n1 9\n", ""),
            (Question::CountRows, "0 1\n1 0\n", "1 of the 2 rows of orders"),
            (Question::Exists, "0 0\n1 0\n", ""),
            (Question::Exists, "1 0\n", "the table orders"),
        ] {
            assert_eq!(contents.differences(question, output).concat(), expected);
        }
    }
}
