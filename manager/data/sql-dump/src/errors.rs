//! Finds the statements of a dump that have failed, in the error output of its load.

use std::io::{self, BufRead};

use super::{
    Format,
    lines::{PostgresQuotes, read_line_start, read_rest_of_sql, shown, skip_rest},
};

/// Makes `psql` print each statement that fails, after its error.
pub const PSQL_PREFIX: &str = r"\set ECHO errors";
/// One failure often causes thousands of others, so only the first ones are read.
const ERRORS_MAX: usize = 1000;

/// Returns a description of each failure that leaves the database incomplete.
pub fn find(format: Format, output: &mut impl BufRead) -> io::Result<Vec<String>> {
    let (mut errors, mut line) = (Vec::new(), Vec::new());
    // The error of PostgreSQL whose statement has not been printed yet.
    let mut pending = None;

    while errors.len() < ERRORS_MAX && read_line_start(output, &mut line)? {
        // A name in the statement may have a newline.
        if format.is_postgres() && String::from_utf8_lossy(&line).contains("STATEMENT:  ALTER ") {
            read_rest_of_sql(output, &mut line, PostgresQuotes::default())?;
        } else {
            skip_rest(output, &line)?;
        }
        let text = String::from_utf8_lossy(&line);
        let text = text.trim_end();

        if format == Format::MySql && text.starts_with("ERROR ") {
            errors.push(format!("{text:.200}"));
        } else if !format.is_postgres() {
            continue;
        } else if let Some((_, statement)) = text.split_once("STATEMENT:  ") {
            let reason: Option<String> = pending.take();
            if !is_checked_by_later_statement(statement) {
                let reason = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
                let statement = without_password(statement.trim_end_matches(';'));
                errors.push(shown(statement.as_bytes()) + &reason);
            }
        } else if let Some((_, reason)) = text.split_once("ERROR:  ") {
            errors.extend(pending.replace(format!("{reason:.120}")));
        }
    }
    errors.extend(pending);
    Ok(errors)
}

/// Cuts a statement off before the password that it sets, because errors are stored and shown.
fn without_password(statement: &str) -> &str {
    let start = statement.to_ascii_lowercase().find(" password ");
    &statement[..start.unwrap_or(statement.len())]
}

/// Returns whether an error from [`find`] says that a table of a PostgreSQL dump was there already.
/// The load runs with English messages.
pub fn is_of_existing_table(error: &str) -> bool {
    error.starts_with("CREATE TABLE ") && error.ends_with(" already exists)")
}

/// Whether another statement of the dump fails if the failure of this one matters. A dump with
/// `--clean` removes objects, and then creates them. After it has created a role or a database,
/// which the image may have already, it alters the role, or connects to the database.
fn is_checked_by_later_statement(statement: &str) -> bool {
    let removes_part = statement.starts_with("ALTER ")
        && (statement.contains(" DROP CONSTRAINT ") || statement.ends_with(" DROP DEFAULT;"));
    let starts = ["DROP ", "CREATE ROLE ", "CREATE DATABASE "];
    removes_part || starts.iter().any(|start| statement.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_statement_decides_whether_an_error_counts_and_not_its_text() {
        for (statement, counts) in [
            ("CREATE ROLE postgres;", false),
            ("DROP TABLE public.orders;", false),
            ("ALTER TABLE ONLY public.orders DROP CONSTRAINT orders_pkey;", false),
            ("ALTER TABLE ONLY public.\"a\nb\" DROP CONSTRAINT c;", false),
            ("ALTER ROLE app WITH LOGIN;", true),
            ("CREATE UNIQUE INDEX names ON public.users (public.plain(name));", true),
        ] {
            for error in
                ["ERROR:  it does not exist", "psql:-:3: ERROR:  it already exists", "FEHLER:  x"]
            {
                let output = format!("NOTICE:  a\n{error}\nHINT:  b\nSTATEMENT:  {statement}\n");
                let errors = find(Format::PostgresServer, &mut output.as_bytes()).unwrap();
                assert_eq!(errors.len(), usize::from(counts), "{output}");
            }
        }
    }

    #[test]
    fn the_password_in_a_failed_statement_is_not_shown() {
        let output = "ERROR:  too short\nSTATEMENT:  alter role current_user PASSWORD 'secret';\n";
        let errors = find(Format::PostgresServer, &mut output.as_bytes()).unwrap();
        assert_eq!(errors, ["alter role current_user (too short)"]);
    }

    #[test]
    fn an_error_without_a_statement_counts_in_a_known_format() {
        for (format, output, count) in [
            (Format::PostgresDatabase, "ERROR:  a\nERROR:  b\n", 2),
            (Format::MySql, "WARNING: a\nERROR 1050 (42S01) at line 3: b\n", 1),
            (Format::Unknown, "ERROR:  a\n", 0),
        ] {
            assert_eq!(find(format, &mut output.as_bytes()).unwrap().len(), count, "{output}");
        }
    }
}
