//! Runs the functions of a database's script in a container.

use std::time::Duration;

use skep_input::duration::duration_text;
use skep_objects::databases::Database;
use skep_sql_dump::{
    notes::SavedFile,
    rows::{Contents, Question},
};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{
    super::{CHECK_INTERVAL, config::DUMP_FOLDER, container::Container},
    Step, Stop,
    dump::{Dump, queries_name, write_readable},
    exit_of,
};
use crate::volumes::{
    backups::exec::{self, Exit},
    streams::blocking,
};

/// A new database takes as long as its machine and its init scripts need. This only ends the wait
/// for one that listens somewhere else.
const START_TIMEOUT: Duration = Duration::from_secs(3600);
/// The file in the folder of the dump that has the content for `write_file`.
const SAVED_FILE: &str = "saved-file";

pub struct Client<'c> {
    pub container: &'c Container,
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
        let (folder, content) = (dump.folder.clone(), file.lines.join("\n") + "\n");
        blocking(move || write_readable(&folder.join(SAVED_FILE), content.as_bytes())).await?;
        self.call("write_file", &[&file.name, &format!("{DUMP_FOLDER}/{SAVED_FILE}")])
            .await
            .map(drop)
    }

    /// Describes the tables or rows of the dump that the database lacks.
    pub async fn differences(&self, contents: &Contents, question: Question) -> Step<Vec<String>> {
        let query = format!("query < {DUMP_FOLDER}/{}", queries_name(question));
        let (exit, output) = self.try_call(&query, &[]).await?;
        // Without any answer, the cause says more than a list of all tables.
        if output.is_empty() && exit.code != 0 {
            return Ok(vec![format!("tables that its login can read (the client {exit})")]);
        }
        Ok(contents.differences(question, &output))
    }

    async fn try_call(&self, function: &str, arguments: &[&str]) -> Step<(Exit, String)> {
        // The arguments travel as variables, because `run` passes none on.
        let script =
            r#"SKEP_FIRST=${2-} SKEP_SECOND=${3-}; export SKEP_FIRST SKEP_SECOND; run "$1""#;
        let call = format!(r#"{function} "$SKEP_FIRST" "$SKEP_SECOND""#);
        let mut words = exec::shell(script, &self.database.command(&call));
        words.extend(arguments.iter().map(|argument| (*argument).to_owned()));

        let mut output = Vec::new();
        let exit =
            exit_of(self.container.run(&words, &mut output).await?, "the database's client")?;
        Ok((exit, String::from_utf8_lossy(&output).into_owned()))
    }
}
