//! A dump that was downloaded for a load.

use std::{
    fs::{self, File, Permissions},
    io::{self, BufReader},
    os::unix::fs::{FileExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use super::{
    Format,
    notes::Notes,
    rows::{Contents, EMPTY_SEARCH_PATH, TIMESCALEDB_COMMENT},
};

/// `pg_dump` names all objects with their schema, but not those within the text of a function. An
/// index on a function that calls an extension would fail without the usual schema.
const SEARCH_PATH: &str = "SET search_path = pg_catalog, public;";
/// TimescaleDB's job scheduler obeys only the setting of its database, which the load may create.
/// `psql` fills in the name. The rest of the replaced comment stays a comment.
const STOP_JOBS: &str = r#"ALTER DATABASE :"DBNAME" SET timescaledb.restoring=on; --"#;
const _: () = assert!(STOP_JOBS.len() == TIMESCALEDB_COMMENT.len());

pub struct Dump {
    /// The file on this machine. The containers mount its folder.
    pub path: PathBuf,
    pub format: Format,
    pub notes: Notes,
    pub contents: Contents,
}

impl Dump {
    /// Reads the file, and makes it readable for the user of the container. The folder above its
    /// folder must be private.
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

        let notes = Notes::of(path, format)?;
        Ok(Dump { path: path.to_owned(), format, notes, contents })
    }

    /// Returns a blocking task that makes the dump put each database into restoring mode before it
    /// creates TimescaleDB there. The caller must end that mode after the load.
    pub fn add_restoring_mode(&self) -> impl FnOnce() -> io::Result<()> + use<> {
        let (path, offsets) = (self.path.clone(), self.contents.timescaledb_offsets.clone());
        move || {
            let file = File::options().write(true).open(path)?;
            offsets.iter().try_for_each(|offset| file.write_all_at(STOP_JOBS.as_bytes(), *offset))
        }
    }

    /// Whether the dump has all accounts, and so all that the image's init scripts create.
    pub fn is_of_whole_server(&self) -> bool {
        self.format == Format::PostgresServer
            || self.notes.has_accounts
            || self.contents.has_system_tables
    }
}
