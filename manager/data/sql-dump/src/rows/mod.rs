//! Counts the rows of each table in a dump, so that the loaded database can be compared with it.
//! Names stay bytes, spelled and quoted as in the dump, which has them in its own encoding.

mod mysql;
mod postgres;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    io::{self, BufRead, Seek},
};

use super::{Format, lines::shown};

/// `pg_dump` has this line at its beginning, and after each `\connect`.
pub(crate) const EMPTY_SEARCH_PATH: &str =
    "SELECT pg_catalog.set_config('search_path', '', false);";
/// The beginning of the comment before the statement that creates the extension.
pub(crate) const TIMESCALEDB_COMMENT: &str =
    "-- Name: timescaledb; Type: EXTENSION; Schema: -; Owner: ";

/// What one pass over a dump has found.
#[derive(Debug, Default)]
pub struct Contents {
    pub databases: Vec<DumpedDatabase>,
    /// Whether the dump has the system tables of MySQL or MariaDB, and so its accounts.
    pub has_system_tables: bool,
    /// The position of each [`TIMESCALEDB_COMMENT`].
    pub(crate) timescaledb_offsets: Vec<u64>,
    /// The position of each [`EMPTY_SEARCH_PATH`].
    pub(crate) search_path_offsets: Vec<u64>,
}

/// The part of a dump that belongs to one database.
#[derive(Debug, Default)]
pub struct DumpedDatabase {
    /// `None` if the dump leaves the database to the command that loads it.
    name: Option<Vec<u8>>,
    /// The statements that connect to the named database, and then print [`CONNECTED`].
    connect: Vec<u8>,
    /// The statements that make the server read names as the dump spells them.
    settings: Vec<u8>,
    tables: BTreeMap<Vec<u8>, Table>,
}

const CONNECTED: &str = "connected";

#[derive(Debug, Default)]
struct Table {
    rows: u64,
    /// Whether it is a system-versioned table of MariaDB, whose earlier rows a dump can have too.
    has_history: bool,
    /// Whether the server's own jobs may drop it, as they do with the chunks of TimescaleDB.
    may_expire: bool,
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
            Format::PostgresServer | Format::PostgresDatabase => postgres::read(dump),
            Format::MySql => mysql::read(dump),
            Format::Unknown => Ok(Contents::default()),
        }
    }

    pub fn has_timescaledb(&self) -> bool {
        !self.timescaledb_offsets.is_empty()
    }

    pub fn table_count(&self) -> usize {
        self.databases.iter().map(|database| database.tables.len()).sum()
    }

    pub fn row_count(&self) -> u64 {
        let tables = self.databases.iter().flat_map(|database| database.tables.values());
        tables.map(|table| table.rows).sum()
    }
}

impl DumpedDatabase {
    pub fn is_named(&self) -> bool {
        self.name.is_some()
    }

    /// Returns SQL that prints a line for each table, with its index and a number of rows. Its
    /// output is empty only if the login fails.
    pub fn queries(&self, question: Question) -> Vec<u8> {
        let mut script = [b"select 'logged in';\n", &self.connect[..], &self.settings].concat();
        for (index, name, table) in self.tables_for(question) {
            let select = format!("select concat('{index} ', count(*)) from ");
            let period = if table.has_history { " for system_time all" } else { "" };
            // Counting an empty parent table would read all its partitions again.
            let is_counted = question == Question::CountRows && table.rows > 0;
            let condition = if is_counted { ";\n" } else { " where 1 = 0;\n" };
            script.extend(
                [select.as_bytes(), name, period.as_bytes(), condition.as_bytes()].concat(),
            );
        }
        script
    }

    /// Describes each table that the output of the queries shows to be missing or too short. A
    /// table may have more rows than the dump, such as those of an extension or an init script.
    pub fn differences(&self, question: Question, output: &str) -> Vec<String> {
        if let Some(name) = &self.name
            && !output.lines().any(|line| line == CONNECTED)
        {
            return vec![format!("the database {}", shown(name))];
        }

        let parse = |line: &str| {
            let (index, count) = line.trim().split_once(' ')?;
            Some((index.parse::<usize>().ok()?, count.parse::<u64>().ok()?))
        };
        let counts = BTreeMap::from_iter(output.lines().filter_map(parse));

        let mut differences = Vec::new();
        for (index, name, table) in self.tables_for(question) {
            match counts.get(&index) {
                None => differences.push(format!("the table {}", shown(name))),
                Some(count) if question == Question::CountRows && *count < table.rows => {
                    let (missing, all) = (table.rows - count, table.rows);
                    differences.push(format!("{missing} of the {all} rows of {}", shown(name)));
                }
                Some(_) => {}
            }
        }
        differences
    }

    fn tables_for(&self, question: Question) -> impl Iterator<Item = (usize, &[u8], &Table)> {
        let tables = self.tables.iter().enumerate();
        tables
            .filter(move |(_, (_, table))| question == Question::CountRows || !table.may_expire)
            .map(|(index, (name, table))| (index, name.as_slice(), table))
    }
}

/// Collects the databases of a dump, which may return to one that it has left.
#[derive(Default)]
struct Databases {
    all: Vec<DumpedDatabase>,
    index_by_name: BTreeMap<Vec<u8>, usize>,
    current: Option<usize>,
}

impl Databases {
    /// Notes the header of a dump. A command may print several dumps, and the load may put each one
    /// that names no database into another.
    fn begin_dump(&mut self) {
        self.current.take_if(|index| !self.all[*index].is_named());
    }

    fn enter(&mut self, name: &[u8]) -> &mut DumpedDatabase {
        let index = *self.index_by_name.entry(name.to_vec()).or_insert_with(|| {
            self.all.push(DumpedDatabase { name: Some(name.to_vec()), ..Default::default() });
            self.all.len() - 1
        });
        self.current = Some(index);
        &mut self.all[index]
    }

    fn current(&mut self) -> &mut DumpedDatabase {
        let index = *self.current.get_or_insert_with(|| {
            self.all.push(DumpedDatabase::default());
            self.all.len() - 1
        });
        &mut self.all[index]
    }
}
