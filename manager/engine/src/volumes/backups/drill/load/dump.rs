//! A dump that was downloaded for a load.

use std::{
    fs::{self, File, Permissions},
    io::{self, BufReader},
    os::unix::fs::{FileExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use skep_sql_dump::{
    Format,
    notes::Notes,
    rows::{Contents, EMPTY_SEARCH_PATH, Question},
};

use super::super::config::DUMP_FOLDER;

/// `pg_dump` names all objects with their schema, but not those within the text of a function. An
/// index on a function that calls an extension would fail without the usual schema.
const SEARCH_PATH: &str = "SET search_path = pg_catalog, public;";

pub struct Dump {
    /// The path of the dump file inside the containers.
    pub path: String,
    /// The folder on this machine that has the dump, and that the containers mount.
    pub folder: PathBuf,
    pub format: Format,
    pub notes: Notes,
    pub contents: Contents,
}

impl Dump {
    /// Reads the file, and puts the queries that check its load beside it. Makes all of that
    /// readable for the user of the container; the folder above is private.
    pub fn prepare(path: &Path, format: Format) -> io::Result<Dump> {
        let file = File::options().read(true).write(true).open(path)?;
        let contents = Contents::of(format, &mut BufReader::new(&file))?;
        let line = format!("{SEARCH_PATH:<0$}", EMPTY_SEARCH_PATH.len());
        for offset in &contents.search_path_offsets {
            file.write_all_at(line.as_bytes(), *offset)?;
        }

        let folder = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
        fs::set_permissions(folder, Permissions::from_mode(0o755))?;
        file.set_permissions(Permissions::from_mode(0o644))?;
        for question in [Question::CountRows, Question::Exists] {
            write_readable(&folder.join(queries_name(question)), &contents.queries(question))?;
        }

        let notes = Notes::of(path, format)?;
        let path = format!("{DUMP_FOLDER}/{}", skep_restic::catalog::DUMP_FILE);
        Ok(Dump { path, folder: folder.to_owned(), format, notes, contents })
    }

    /// Whether the dump has all accounts, and so all that the image's init scripts create.
    pub fn is_of_whole_server(&self) -> bool {
        self.format == Format::PostgresServer
            || self.notes.has_accounts
            || self.contents.has_system_tables
    }
}

/// Returns the name of the file with these queries, in the folder of the dump.
pub fn queries_name(question: Question) -> &'static str {
    match question {
        Question::CountRows => "count-rows.sql",
        Question::Exists => "find-tables.sql",
    }
}

/// Writes a file in the folder of the dump, so that the user of the container can read it.
pub fn write_readable(path: &Path, content: &[u8]) -> io::Result<()> {
    fs::write(path, content)?;
    fs::set_permissions(path, Permissions::from_mode(0o644))
}
