//! The shell commands that dump and load a database in its official image. They take the
//! credentials from that image's variables. Each command is one function of the database's script.

const VARIABLES: &str = include_str!("variables.sh");

/// A database that needs no commands from the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Database {
    /// PostgreSQL.
    Postgres,
    /// MySQL or MariaDB.
    MySql,
}

impl Database {
    /// The database that a value of `skep.volume-backup` names.
    pub fn parse(text: &str) -> Option<Database> {
        match text.to_lowercase().as_str() {
            "postgres" | "postgresql" => Some(Database::Postgres),
            "mysql" | "mariadb" => Some(Database::MySql),
            _ => None,
        }
    }

    /// Returns the folder in or below which the database's image keeps its data.
    pub fn folder(self) -> &'static str {
        match self {
            Database::Postgres => "/var/lib/postgresql",
            Database::MySql => "/var/lib/mysql",
        }
    }

    /// Returns the command that prints all data as SQL.
    pub fn dump_command(self) -> String {
        self.command("dump")
    }

    /// Returns the command that logs in, and then runs `call`, which uses the script's functions.
    pub fn command(self, call: &str) -> String {
        let script = match self {
            Database::Postgres => include_str!("postgres.sh"),
            Database::MySql => include_str!("mysql.sh"),
        };
        [VARIABLES, script, call].join("\n")
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink, process::Command};

    use super::*;

    #[test]
    fn a_password_stays_text_and_comes_from_a_variable_or_its_file() {
        // The login must not find a client, which would connect to a server of this machine.
        let programs = tempfile::tempdir().unwrap();
        symlink("/bin/cat", programs.path().join("cat")).unwrap();
        let file = programs.path().join("password");
        fs::write(&file, "from a file\n").unwrap();

        let login = |variables: &[(&str, &str)]| {
            let script = Database::MySql.command(r#"printf %s "$user:$MYSQL_PWD""#);
            let mut shell = Command::new("/bin/sh");
            shell
                .args(["-c", &script])
                .env("PATH", programs.path())
                .envs(variables.iter().copied());
            String::from_utf8(shell.output().unwrap().stdout).unwrap()
        };
        assert_eq!(login(&[("MYSQL_ROOT_PASSWORD", "a  $(id) '\"*")]), "root:a  $(id) '\"*");
        let of_file = [("MARIADB_ROOT_PASSWORD_FILE", file.to_str().unwrap())];
        assert_eq!(login(&of_file), "root:from a file");
        let random =
            [("MARIADB_RANDOM_ROOT_PASSWORD", "1"), ("MYSQL_USER", "u"), ("MYSQL_PASSWORD", "p")];
        assert_eq!(login(&random), "u:p");
    }
}
