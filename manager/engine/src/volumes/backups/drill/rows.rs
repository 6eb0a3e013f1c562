//! Counts the rows of each table in a dump, so that a drill can compare the loaded database.

use std::io::{self, BufRead, Read as _};

use skep_objects::databases::Database;

use crate::volumes::backups::sql_dump::{read_line_start, skip_rest};

/// The server changes the tables of this database by itself.
const MYSQL_SYSTEM_DATABASE: &str = "USE `mysql`;";

/// A table of a dump.
#[derive(Debug, PartialEq, Eq)]
pub struct Table {
    /// The line of the dump that has chosen its database.
    pub database_line: String,
    /// As the dump has it, with its quotes.
    pub name: String,
    pub rows: u64,
}

pub fn tables(database: Database, dump: &mut impl BufRead) -> io::Result<Vec<Table>> {
    match database {
        Database::Postgres => of_postgres(dump),
        Database::MySql => of_mysql(dump),
    }
}

/// The script that prints the number of rows of each table.
pub fn count_script(tables: &[Table]) -> String {
    let (mut script, mut database_line) = (String::new(), "");
    for table in tables {
        if table.database_line != database_line {
            database_line = &table.database_line;
            script += &format!("{database_line}\n");
        }
        script += &format!("select count(*) from {};\n", table.name);
    }
    script
}

/// What the output of that script shows to be missing. A table may have more rows than the dump,
/// which leaves out those of an extension.
pub fn first_difference(tables: &[Table], output: &str) -> Option<String> {
    let counts = Vec::from_iter(output.lines().filter_map(|line| line.trim().parse::<u64>().ok()));
    if counts.len() != tables.len() {
        return Some("the database lacks a table of the dump".to_owned());
    }
    let (table, count) = tables.iter().zip(counts).find(|(table, count)| *count < table.rows)?;
    Some(format!("table {:.200} has {count} of the dump's {} rows", table.name, table.rows))
}

/// The rows of a table are the lines between `COPY` and `\.`.
fn of_postgres(dump: &mut impl BufRead) -> io::Result<Vec<Table>> {
    let (mut tables, mut line) = (Vec::new(), Vec::new());
    let (mut database_line, mut is_data_next) = (String::new(), false);
    while read_line_start(dump, &mut line)? {
        skip_rest(dump, &line)?;
        let text = String::from_utf8_lossy(&line).trim_end().to_owned();
        if text.starts_with("\\connect ") {
            database_line = text;
        } else if text.starts_with("-- Data for Name: ") {
            is_data_next = true;
        } else if is_data_next && let Some(rest) = text.strip_prefix("COPY ") {
            // Without the comment before it, the line is a part of a function.
            is_data_next = false;
            let mut rows = 0;
            while read_line_start(dump, &mut line)? && line != b"\\.\n" {
                skip_rest(dump, &line)?;
                rows += 1;
            }
            let name = first_name(rest).to_owned();
            tables.push(Table { database_line: database_line.clone(), name, rows });
        }
    }
    Ok(tables)
}

/// The text before the first space that is not within quotes.
fn first_name(text: &str) -> &str {
    let mut is_quoted = false;
    let end = text.find(|c| {
        is_quoted ^= c == '"';
        c == ' ' && !is_quoted
    });
    &text[..end.unwrap_or(text.len())]
}

/// The rows of a table are in the `INSERT`s between its comment and its triggers.
fn of_mysql(dump: &mut impl BufRead) -> io::Result<Vec<Table>> {
    let (mut tables, mut line) = (Vec::<Table>::new(), Vec::new());
    let (mut database_line, mut is_in_data) = (String::new(), false);
    while read_line_start(dump, &mut line)? {
        if is_in_data
            && line.starts_with(b"INSERT INTO ")
            && let Some(table) = tables.last_mut()
        {
            table.rows += count_values(&mut line.as_slice().chain(&mut *dump))?;
            continue;
        }
        skip_rest(dump, &line)?;
        let text = String::from_utf8_lossy(&line).trim_end().to_owned();
        if text.starts_with("USE `") {
            database_line = text;
        } else if let Some(name) = text.strip_prefix("-- Dumping data for table ") {
            tables.push(Table { database_line: database_line.clone(), name: name.into(), rows: 0 });
            is_in_data = true;
        } else if text.starts_with("DELIMITER ") {
            is_in_data = false;
        }
    }
    tables.retain(|table| table.database_line != MYSQL_SYSTEM_DATABASE);
    Ok(tables)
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

    fn counted(database: Database, dump: &str) -> (String, Vec<u64>) {
        let tables = tables(database, &mut dump.as_bytes()).unwrap();
        (count_script(&tables), tables.iter().map(|table| table.rows).collect())
    }

    #[test]
    fn the_rows_of_postgres_are_counted_without_the_text_of_functions() {
        let long = "x".repeat(9000);
        let dump = format!(
            "\\connect shop\nCOPY in_function FROM stdin;\n-- Data for Name: a b\n\n\
             COPY public.\"a b\" (id) FROM stdin;\n{long}\n-- Data for Name: row\n\\\\.\n\\.\n\
             \\connect blog\n-- Data for Name: c\nCOPY public.c  FROM stdin;\n\\.\n"
        );
        let script = "\\connect shop\nselect count(*) from public.\"a b\";\n\
                      \\connect blog\nselect count(*) from public.c;\n";
        assert_eq!(counted(Database::Postgres, &dump), (script.into(), vec![3, 0]));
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
        let script = "USE `shop`;\nselect count(*) from `S(`;\n";
        assert_eq!(counted(Database::MySql, &dump), (script.into(), vec![4]));
    }

    #[test]
    fn a_missing_row_or_table_is_a_difference() {
        let table = |rows| Table { database_line: String::new(), name: "orders".into(), rows };
        let found =
            ["2\n9\n", "1\n0\n", "2\n"].map(|it| first_difference(&[table(2), table(0)], it));
        assert_eq!(found[..2], [None, Some("table orders has 1 of the dump's 2 rows".into())]);
        assert!(found[2].is_some());
    }
}
