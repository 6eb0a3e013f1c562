//! Runs the functions of a database's script in a container.

use std::{
    cmp::Reverse,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    time::Duration,
};

use skep_input::duration::duration_text;
use skep_objects::backups::databases::Database;
use skep_sql_dump::{Dump, errors, notes::SavedFile, rows::Question};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{Step, Stop, exit_of};
use crate::{
    backups::exec::{self, Exit},
    drill::{
        CHECK_INTERVAL,
        config::DUMP_FOLDER,
        container::{DrillContainer, Ran},
    },
    streams::{blocking, disk_error},
};

/// A new database takes as long as its machine and its init scripts need. This only ends the wait
/// for one that listens somewhere else.
const START_TIMEOUT: Duration = Duration::from_secs(3600);
/// The file in the folder of the dump that has the input of a function.
const INPUT_FILE: &str = "input";

/// What the login in the service's variables may read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rights {
    All,
    Limited,
    /// The login fails, or the image lacks the client.
    None,
}

pub struct Client<'c> {
    pub container: &'c DrillContainer,
    pub database: Database,
}

impl Client<'_> {
    /// Waits until the real server answers. An image first fills a new database through a temporary
    /// one.
    pub async fn until_server_answers(&self) -> Step {
        let deadline = Instant::now() + START_TIMEOUT;
        while self.try_call("answers", &[]).await?.0.code != 0 {
            if Instant::now() >= deadline {
                return Err(Stop::NotRun(Status::failed_precondition(format!(
                    "the database has not answered on its usual port within {}; add --load with a \
                     command that reaches it",
                    duration_text(START_TIMEOUT)
                ))));
            }
            sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }

    /// Calls a function, and returns its output.
    pub async fn call(&self, function: &str, arguments: &[&str]) -> Step<String> {
        match self.try_call(function, arguments).await? {
            (exit, output) if exit.code == 0 => Ok(output),
            (exit, _) => Err(Stop::Failed(format!("the database's client {exit}"))),
        }
    }

    /// Writes a file into the database's data folder. Its content passes through the folder of the
    /// dump: it may be a private key, and every user of the machine can read a process's arguments.
    pub async fn write_file(&self, dump: &Dump, file: &SavedFile) -> Step {
        let input = write_input(dump, (file.lines.join("\n") + "\n").into()).await?;
        self.call("write_file", &[&file.name, &input]).await.map(drop)
    }

    pub async fn rights(&self) -> Step<Rights> {
        let (ran, output) = self.run("is_administrator", &[]).await?;
        match (ran, output.trim()) {
            (Ran::ContainerExited(end), _) => Err(Stop::Failed(end)),
            (_, "1") => Ok(Rights::All),
            (_, "0") => Ok(Rights::Limited),
            _ => Ok(Rights::None),
        }
    }

    /// Stops the server's own jobs, which could delete rows before they are counted. TimescaleDB
    /// does that in its restoring mode, without which it also rejects parts of its own dump.
    pub async fn begin_load(&self, dump: &Dump) -> Step {
        if self.database == Database::MySql {
            self.call("stop_events", &[]).await?;
        } else if dump.contents.has_timescaledb() {
            self.call("enter_restoring_mode", &[]).await?;
            blocking(dump.add_restoring_mode()).await?;
        }
        Ok(())
    }

    /// Ends the restoring mode of TimescaleDB, and returns the errors of its checks.
    pub async fn end_load(&self, dump: &Dump) -> Step<Vec<String>> {
        if !dump.contents.has_timescaledb() {
            return Ok(Vec::new());
        }
        let output = self.call("leave_restoring_mode", &[]).await?;
        Ok(errors::find(dump.format, &mut output.as_bytes()).map_err(disk_error)?)
    }

    /// Describes the databases, tables or rows of the dump that the server lacks. Tables for which
    /// the dump names no database are compared with the best match among `candidates`, which are
    /// lines of `list_databases`. `found_in` gets each candidate that has all tables.
    pub async fn differences(
        &self,
        dump: &Dump,
        question: Question,
        candidates: &[&str],
        found_in: &mut Vec<String>,
    ) -> Step<Vec<String>> {
        let mut differences = Vec::new();
        for database in &dump.contents.databases {
            let query = format!("query < {}", write_input(dump, database.queries(question)).await?);
            let is_searched = !database.is_named() && !candidates.is_empty();

            let mut answers = Vec::new();
            for candidate in if is_searched { candidates } else { &[""] } {
                let (exit, output) = self.try_call(&query, &[candidate]).await?;
                let missing = database.differences(question, &output);
                let is_complete = missing.is_empty();
                answers.push((missing, output, exit));
                if is_complete {
                    found_in.extend(is_searched.then(|| (*candidate).to_owned()));
                    break;
                }
            }
            let best = answers
                .into_iter()
                .min_by_key(|(missing, output, _)| (missing.len(), Reverse(output.len())));
            let (missing, output, exit) = best.expect("there is at least one candidate");
            // Without any answer, the cause says more than a list of all tables.
            if output.is_empty() && exit.code != 0 {
                return Ok(vec![format!("tables that its login can read (the client {exit})")]);
            }
            differences.extend(missing);
        }
        Ok(differences)
    }

    async fn try_call(&self, function: &str, arguments: &[&str]) -> Step<(Exit, String)> {
        let (ran, output) = self.run(function, arguments).await?;
        Ok((exit_of(ran, "the database's client")?, output))
    }

    async fn run(&self, function: &str, arguments: &[&str]) -> Step<(Ran, String)> {
        // The arguments travel as variables, because `run` passes none on.
        let script =
            r#"SKEP_FIRST=${2-} SKEP_SECOND=${3-}; export SKEP_FIRST SKEP_SECOND; run "$1""#;
        let call = format!(r#"{function} "$SKEP_FIRST" "$SKEP_SECOND""#);
        let mut words = exec::shell(script, &self.database.command(&call));
        words.extend(arguments.iter().map(|argument| (*argument).to_owned()));

        let mut output = Vec::new();
        let ran = self.container.run(&words, &mut output).await?;
        Ok((ran, String::from_utf8_lossy(&output).into_owned()))
    }
}

/// Writes a file beside the dump that the container's user can read. Returns its path there.
async fn write_input(dump: &Dump, content: Vec<u8>) -> Step<String> {
    let path = dump.path.with_file_name(INPUT_FILE);
    let write = move || {
        fs::write(&path, content)?;
        fs::set_permissions(&path, Permissions::from_mode(0o644))
    };
    blocking(write).await?;
    Ok(format!("{DUMP_FOLDER}/{INPUT_FILE}"))
}
