//! The comments that Skep's dump commands print after the SQL.
//!
//! Rows and routines can contain any text, so only the lines after the dump's last line count.

use std::{fs::File, io, path::Path};

use super::{Format, read};

/// The files of settings take a few kilobytes, and none is saved that has more than 100.
const NOTES_BYTES_MAX: u64 = 8 << 20;

/// What a dump says about itself.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Notes {
    /// What the command could not read.
    pub missing: Vec<String>,
    /// Whether the dump has statements for all accounts of MySQL or MariaDB.
    pub has_accounts: bool,
    /// A digest of the user and password in the service's variables at the time of the dump. Empty
    /// if it is unknown.
    pub login_digest: String,
    pub files: Vec<SavedFile>,
}

/// A file from PostgreSQL's data folder.
#[derive(Debug, PartialEq, Eq)]
pub struct SavedFile {
    pub name: String,
    /// The lines of the file, in PostgreSQL's `escape` encoding.
    pub lines: Vec<String>,
}

impl Notes {
    pub fn of(path: &Path, format: Format) -> io::Result<Notes> {
        let Some(last_line) = format.last_line() else { return Ok(Notes::default()) };
        let file = File::open(path)?;
        let start = file.metadata()?.len().saturating_sub(NOTES_BYTES_MAX);
        Ok(Notes::parse(&read(&file, start, NOTES_BYTES_MAX)?, last_line))
    }

    fn parse(end_of_dump: &str, last_line: &str) -> Notes {
        let mut notes = Notes::default();
        let (_, text) = end_of_dump.rsplit_once(&format!("\n{last_line}")).unwrap_or_default();
        let lines = text.lines().filter_map(|line| line.strip_prefix("-- Skep ")?.split_once(':'));

        for (kind, value) in lines {
            match (kind, notes.files.last_mut()) {
                ("lacks", _) => notes.missing.push(value.trim().to_owned()),
                ("has", _) => notes.has_accounts |= value.trim() == "accounts",
                ("login", _) => value.trim().clone_into(&mut notes.login_digest),
                ("line", Some(file)) => file.lines.push(value.to_owned()),
                ("file", _) => {
                    notes.files.push(SavedFile { name: value.trim().into(), lines: Vec::new() });
                }
                _ => {}
            }
        }
        notes
    }
}

impl SavedFile {
    /// Whether the file decides who may log in.
    pub fn is_for_logins(&self) -> bool {
        matches!(&*self.name, "pg_hba.conf" | "pg_ident.conf")
    }

    /// Turns the settings that the server does not know into comments, and returns their names. The
    /// server would not start with them, and a new major version removes some.
    pub fn disable_unknown_settings(&mut self, known: &[&str]) -> Vec<String> {
        let is_of_server = matches!(&*self.name, "postgresql.conf" | "postgresql.auto.conf")
            || self.name.starts_with("conf.d/") && self.name.ends_with(".conf");
        if !is_of_server {
            return Vec::new();
        }

        let mut unknown = Vec::new();
        for line in &mut self.lines {
            let mut words =
                line.trim_start().split(|c: char| !c.is_alphanumeric() && !"_.".contains(c));
            let name = words.next().unwrap_or_default().to_lowercase();
            // The settings of extensions have a dot, and the server takes any of them.
            let is_accepted = name.is_empty()
                || name.contains('.')
                || name.starts_with("include")
                || known.contains(&name.as_str());
            if !is_accepted {
                line.insert_str(0, "# ");
                unknown.push(name);
            }
        }
        unknown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_that_look_like_notes_are_ignored() {
        let rows = "\n-- end\n-- Skep file: pg_hba.conf\n-- Skep lacks: rows\n";
        let dump = format!("{rows}-- end\n-- Skep file: a.conf\n-- Skep line: -- end\n");

        let file = SavedFile { name: "a.conf".into(), lines: vec![" -- end".into()] };
        assert_eq!(Notes::parse(&dump, "-- end"), Notes { files: vec![file], ..Notes::default() });
        assert_eq!(Notes::parse(&format!("{rows}-- end\n"), "-- end"), Notes::default());
    }

    #[test]
    fn only_settings_that_would_stop_the_server_are_disabled() {
        let lines = ["Port=1", "# note", "", "cron.host = x", "include_dir 'a'", " removed = on"];
        let mut file =
            SavedFile { name: "postgresql.conf".into(), lines: lines.map(String::from).into() };

        assert_eq!(file.disable_unknown_settings(&["port"]), ["removed"]);
        assert_eq!(file.lines[..5], lines[..5]);
        assert_eq!(file.lines[5], "#  removed = on");
    }

    #[test]
    fn files_other_than_settings_are_restored_unchanged() {
        for (name, expected) in [
            ("postgresql.auto.conf", "# MIIEvQ"),
            ("conf.d/tuning.conf", "# MIIEvQ"),
            ("conf.d/notes.txt", "MIIEvQ"),
            ("server.key", "MIIEvQ"),
        ] {
            let mut file = SavedFile { name: name.into(), lines: vec!["MIIEvQ".into()] };
            file.disable_unknown_settings(&["port"]);
            assert_eq!(file.lines, [expected], "{name}");
        }
    }
}
