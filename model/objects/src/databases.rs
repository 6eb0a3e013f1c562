//! The shell commands that dump and load a database in its official image. They take the
//! credentials from that image's variables.

/// Defines `value`, which reads the first of some variables that is set, or the file that it names.
const VALUE: &str = r#"value() {
  for name; do
    eval "file=\${${name}_FILE-} text=\${$name-}"
    if [ -n "$file" ]; then cat "$file"; return; fi
    if [ -n "$text" ]; then printf %s "$text"; return; fi
  done
}"#;
/// Both logins use TCP, on which the temporary server of a new database does not listen.
const POSTGRES_LOGIN: &str = r#"user=$(value POSTGRES_USER)
export PGHOST=127.0.0.1 PGUSER="${user:-postgres}" PGPASSWORD="$(value POSTGRES_PASSWORD)""#;
/// If root has a random password, the image's user reaches only the image's database.
const MYSQL_LOGIN: &str = r#"user=root password=$(value MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)
if [ -n "$(value MARIADB_RANDOM_ROOT_PASSWORD MYSQL_RANDOM_ROOT_PASSWORD MARIADB_ROOT_PASSWORD_HASH)" ]; then
  user=$(value MARIADB_USER MYSQL_USER) password=$(value MARIADB_PASSWORD MYSQL_PASSWORD)
fi
export MYSQL_PWD="$password""#;
const POSTGRES_DUMP: &str = "exec pg_dumpall --no-password";
const MYSQL_DUMP: &str = r#"if [ "$user" = root ]; then set -- --all-databases
else set -- --no-tablespaces --databases "$(value MARIADB_DATABASE MYSQL_DATABASE)"; fi
program=$(command -v mariadb-dump || echo mysqldump)
case $("$program" --help) in *set-gtid-purged*) set -- --set-gtid-purged=OFF "$@" ;; esac
exec "$program" -h 127.0.0.1 -u "$user" --single-transaction --routines --events "$@""#;
const POSTGRES_CLIENT: &str = "exec psql -XAqt --no-password -d postgres";
/// It chooses no database, because the variables may name another one than the dump has.
const MYSQL_CLIENT: &str =
    r#"exec "$(command -v mariadb || echo mysql)" -h 127.0.0.1 -u "$user" --skip-column-names"#;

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

    /// Its image has the data in this folder, or below it.
    pub fn folder(self) -> &'static str {
        match self {
            Database::Postgres => "/var/lib/postgresql",
            Database::MySql => "/var/lib/mysql",
        }
    }

    /// The command that prints all data as SQL.
    pub fn dump_command(self) -> String {
        match self {
            Database::Postgres => [VALUE, POSTGRES_LOGIN, POSTGRES_DUMP].join("\n"),
            Database::MySql => [VALUE, MYSQL_LOGIN, MYSQL_DUMP].join("\n"),
        }
    }

    /// The command that runs the SQL of its standard input, and prints only the rows.
    pub fn client_command(self) -> String {
        match self {
            Database::Postgres => [VALUE, POSTGRES_LOGIN, POSTGRES_CLIENT].join("\n"),
            Database::MySql => [VALUE, MYSQL_LOGIN, MYSQL_CLIENT].join("\n"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_stays_text_and_comes_from_a_variable_or_its_file() {
        let login = |variables: &[(&str, &str)]| {
            let script = format!("{VALUE}\n{MYSQL_LOGIN}\nprintf %s \"$user:$MYSQL_PWD\"");
            let mut shell = std::process::Command::new("/bin/sh");
            shell.args(["-c", &script]).envs(variables.iter().copied());
            String::from_utf8(shell.output().unwrap().stdout).unwrap()
        };
        assert_eq!(login(&[("MYSQL_ROOT_PASSWORD", "a  $(id) '\"*")]), "root:a  $(id) '\"*");
        assert_eq!(login(&[("MARIADB_ROOT_PASSWORD_FILE", "/proc/self/comm")]), "root:cat");
        let random =
            [("MARIADB_RANDOM_ROOT_PASSWORD", "1"), ("MYSQL_USER", "u"), ("MYSQL_PASSWORD", "p")];
        assert_eq!(login(&random), "u:p");
    }
}
