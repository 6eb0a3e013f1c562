//! Loads a dump, and checks the result in a container like the one that a task would get. Drills
//! and restores share these steps:
//!
//! 1. Start the service's image on new volumes, and wait until its database answers.
//! 2. Remove what the image has created, and apply the dump's settings.
//! 3. Load the dump once, and compare the rows.
//! 4. Stop that container, and start a new one on the loaded volumes. Only a new start shows
//!    whether the data, the accounts and the settings work together.
//! 5. Run the service's health check and the user's command there.
//!
//! If the user gives the command for the load, `given` replaces steps 1 to 3.

mod client;
mod given;
mod setup;

use std::{
    fs::File,
    io::BufReader,
    path::{Path, PathBuf},
};

use skep_diagnosis::finding::counted;
use skep_folder_copy::Target;
use skep_objects::backups::databases::Database;
use skep_proto::{skep::DrillCommand, swarmkit::mount::Type};
use skep_restic::catalog::DUMP_FILE;
use skep_sql_dump::{Dump, Format, errors, rows::Question};
use tonic::Status;

use self::client::Client;
use crate::{
    backups::{
        Done,
        exec::{self, Exit},
    },
    docker::generate_name,
    drill::{
        Drill, Outcome,
        config::{Check, DUMP_FOLDER, Restored},
        container::{DrillContainer, Ran},
        is_restore,
    },
    kept::folders,
    streams::{blocking, disk_error},
    transfers::Incoming,
};

/// The file in the temporary volume that gets the error output of a load.
const LOAD_LOG: &str = "load.log";
/// A message names this many of the parts that a database lacks.
const NAMED_MAX: usize = 5;

const NEW_ROOT_PASSWORD: &str = "the database's root has a new random password, which Skep does \
    not show; the dump has no accounts, so only those of the image and its init scripts exist";

const NEW_PASSWORD: &str = "the password in the service's variables has changed since the backup, \
    so their user has the new one; all other accounts have the passwords of the backup";

/// Why a load ends early.
enum Stop {
    /// The drill could not be run, which says nothing about the backup.
    NotRun(Status),
    Failed(String),
    /// The database lacks a part, and the user has not accepted that.
    Incomplete,
}

impl From<Status> for Stop {
    fn from(status: Status) -> Stop {
        Stop::NotRun(status)
    }
}

type Step<T = ()> = Result<T, Stop>;

struct Load<'l> {
    drill: &'l Drill<'l>,
    restored: &'l Restored,
    /// The folder of the temporary volume.
    folder: &'l Path,
    dump: Dump,
    /// `None` if the user has given the command that loads the dump.
    database: Option<Database>,
    /// What the loaded database lacks.
    missing: Vec<String>,
    /// Why the result of the user's command could not be compared with the dump.
    not_compared: Option<String>,
    warnings: Vec<String>,
}

pub(crate) async fn run(
    drill: &Drill<'_>,
    path: PathBuf,
    restored: &Restored,
    folder: &Path,
) -> Done<Outcome> {
    let file = path.clone();
    let examine = move || {
        let format = Format::of(&file)?;
        Ok((format, format.missing_end(&file)?))
    };
    let (format, missing_end) = blocking(examine).await?;
    if let Some(failure) = missing_end {
        return Ok(Outcome::Failed(failure));
    }

    let database = format.loader().filter(|_| given_command(drill.command).is_empty());
    if database.is_none() && given_command(drill.command).is_empty() {
        return Err(Status::failed_precondition(
            "only you know how to load this dump; add --load with the command that reads it \
             from its standard input, such as --load 'psql -U postgres DATABASE'",
        ));
    }

    let dump = blocking(move || Dump::prepare(&path, format)).await?;
    let missing = dump.notes.missing.clone();
    let mut load = Load {
        drill,
        restored,
        folder,
        dump,
        database,
        missing,
        not_compared: None,
        warnings: Vec::new(),
    };
    match load.run().await {
        Ok(outcome) => Ok(outcome),
        Err(Stop::NotRun(status)) => Err(status),
        Err(Stop::Failed(why)) => Ok(Outcome::Failed(why)),
        Err(Stop::Incomplete) => Ok(Outcome::Incomplete(load.describe_missing())),
    }
}

impl Load<'_> {
    async fn run(&mut self) -> Step<Outcome> {
        let loading = match self.database {
            Some(database) => self.load_with_client(database).await?,
            None => self.load_with_given_command().await?,
        };
        self.stop_if_incomplete()?;

        let checked = self.start_on_data_of(&loading).await?;
        let mut proof = self.check(&checked).await?;
        if let Some(why) = &self.not_compared {
            let and = if proof.is_empty() { "" } else { ", and " };
            proof = format!(
                "the data was not compared with the dump, because {why}; the command that loads it \
                 has exited with code 0{and}{proof}"
            );
            self.warnings.push(proof.clone());
        }
        if !is_restore(self.drill.command) {
            return Ok(Outcome::Passed(proof));
        }

        checked.stop().await?;
        checked.remove().await?;
        self.give_data_to_transfer(loading).await?;
        if !self.missing.is_empty() {
            self.warnings.push(self.describe_missing());
        }
        Ok(Outcome::Loaded(std::mem::take(&mut self.warnings)))
    }

    /// Returns the stopped container that has loaded the dump.
    async fn load_with_client(&mut self, database: Database) -> Step<DrillContainer> {
        let mut container = self.start_empty_database(database).await?;
        match self.apply_settings(&Client { container: &container, database }).await {
            // The settings may name a file that the dump does not have.
            Err(Stop::Failed(why)) => {
                self.missing.push(format!("the saved settings (with them, {why})"));
                self.stop_if_incomplete()?;
                self.dump.notes.files.retain(|file| file.is_for_logins());
                container.remove().await?;
                container = self.start_empty_database(database).await?;
            }
            applied => applied?,
        }

        let client = Client { container: &container, database };
        let function = self.choose_load_function(&client).await?;
        client.begin_load(&self.dump).await?;
        let (exit, errors) = self.feed(&container, &database.command(function)).await?;
        // The MySQL client reports each error, and psql ends when it loses its connection.
        if exit.code != 0 && (errors.is_empty() || database == Database::Postgres) {
            self.missing.push(format!("the rest of the dump (its client {exit})"));
        }
        self.missing.extend(errors);
        self.missing.extend(
            client.differences(&self.dump, Question::CountRows, &[], &mut Vec::new()).await?,
        );
        self.missing.extend(client.end_load(&self.dump).await?);

        // These changes come last, because they can end the rights of the client.
        for file in self.dump.notes.files.iter().filter(|file| file.is_for_logins()) {
            client.write_file(&self.dump, file).await?;
        }
        if database == Database::MySql {
            client.call("set_root_hash", &[]).await?;
        }
        container.stop().await?;
        Ok(container)
    }

    /// Returns the name of the function in the database's script that loads this dump.
    ///
    /// A dump with system tables gets `load_with_system_tables`. Otherwise, if the login in the
    /// service's variables is known to have changed since the dump, this adds a warning and chooses
    /// `load_with_new_password`. All other dumps get `load`.
    ///
    /// If the user has changed the password in the variables, the application uses the new one. An
    /// unchanged variable says nothing: images read it only for a new database, so it may have been
    /// out of date for years.
    async fn choose_load_function(&mut self, client: &Client<'_>) -> Step<&'static str> {
        if self.dump.contents.has_system_tables {
            return Ok("load_with_system_tables");
        }

        let saved = &self.dump.notes.login_digest;
        let current = client.call("print_login_digest", &[]).await?;
        if saved.is_empty() || current.trim().is_empty() || current.trim() == saved {
            return Ok("load");
        }
        self.warnings.push(NEW_PASSWORD.to_owned());
        Ok("load_with_new_password")
    }

    /// Returns a container whose server has no database and no account that the dump would lack.
    async fn start_empty_database(&mut self, database: Database) -> Step<DrillContainer> {
        let mut command = self.command_for_load();
        if database == Database::MySql
            && setup::set_unknown_root_password(&mut command, &generate_name(""))
        {
            self.warnings = vec![NEW_ROOT_PASSWORD.to_owned()];
        }
        let container = self.drill.start(&command, self.restored).await?;

        let client = Client { container: &container, database };
        client.until_server_answers().await?;
        client.call("clear", &[]).await?;
        if self.dump.notes.has_accounts {
            client.call("clear_accounts", &[]).await?;
        }
        Ok(container)
    }

    /// Restarts PostgreSQL with the saved settings. The load needs them, because some extensions
    /// exist only if the server has loaded their library at its start.
    async fn apply_settings(&mut self, client: &Client<'_>) -> Step {
        if self.dump.notes.files.is_empty() {
            return Ok(());
        }
        let known = client.call("list_settings", &[]).await?;
        let known = Vec::from_iter(known.lines());

        for file in self.dump.notes.files.iter_mut().filter(|file| !file.is_for_logins()) {
            let unknown = file.disable_unknown_settings(&known).into_iter();
            self.missing.extend(
                unknown.map(|name| format!("the setting {name}, which this version lacks")),
            );
        }
        for file in self.dump.notes.files.iter().filter(|file| !file.is_for_logins()) {
            client.write_file(&self.dump, file).await?;
        }
        client.container.restart().await?;
        client.until_server_answers().await
    }

    fn command_for_load(&self) -> DrillCommand {
        let mut command = self.drill.command.clone();
        if self.dump.is_of_whole_server() {
            setup::hide_init_scripts(&mut command);
        }
        command
    }

    /// Runs a command with the dump as its input. Returns its end, and the statements that have
    /// failed.
    async fn feed(&self, container: &DrillContainer, command: &str) -> Step<(Exit, Vec<String>)> {
        let (path, format) = (format!("{DUMP_FOLDER}/{DUMP_FILE}"), self.dump.format);
        // Only the errors are kept: a large dump has millions of statements.
        let run = r#"run "$1" 2>&1 > /dev/null"#;
        let script = if format.is_postgres() {
            let prefix = errors::PSQL_PREFIX;
            format!("export LANGUAGE=C; {{ printf '%s\\n' '{prefix}'; cat {path}; }} | {run}")
        } else {
            format!("{run} < {path}")
        };

        let log = self.folder.join(LOAD_LOG);
        let output = tokio::fs::File::create(&log).await.map_err(disk_error)?;
        let mut ran = container.run(&exec::shell(&script, command), output).await?;

        let read = move || {
            let errors = errors::find(format, &mut BufReader::new(File::open(&log)?))?;
            Ok((errors, exec::end_of_file(&log)?))
        };
        let (errors, end_of_log) = blocking(read).await?;
        if let Ran::Command(exit) = &mut ran {
            exit.output = end_of_log;
        }
        Ok((exit_of(ran, "the command that loads the dump")?, errors))
    }

    /// Starts the service as it is, with the volumes that the dump covers from a stopped container.
    async fn start_on_data_of(&self, loading: &DrillContainer) -> Step<DrillContainer> {
        let (mut command, mut restored) = (self.drill.command.clone(), self.restored.clone());
        let covered = &self.drill.command.dumped_paths;

        for mount in &mut command.container.get_or_insert_default().mounts {
            let is_new_volume = mount.r#type() == Type::Volume && mount.source.is_empty();
            if is_new_volume && (covered.is_empty() || covered.contains(&mount.target)) {
                mount.source.clone_from(&mount.target);
                restored.data.insert(mount.target.clone(), loading.folder_at(&mount.target).await?);
            }
        }
        Ok(self.drill.start(&command, &restored).await?)
    }

    /// Returns what has succeeded in the container.
    async fn check(&mut self, container: &DrillContainer) -> Step<String> {
        let mut proofs = Vec::new();
        if let Some(database) = self.dump.format.database()
            && self.not_compared.is_none()
        {
            let client = Client { container, database };
            client.until_server_answers().await?;
            // A database whose files are not in the covered volume starts empty.
            let lost = match self.database {
                Some(_) => {
                    client.differences(&self.dump, Question::Exists, &[], &mut Vec::new()).await?
                }
                None => self.differences_if_readable(&client, Question::Exists).await?,
            };
            if self.missing.is_empty() {
                self.missing
                    .extend(lost.into_iter().map(|what| format!("{what}, after a restart")));
            }
            self.stop_if_incomplete()?;
        }
        if self.not_compared.is_none() {
            let rows = self.dump.contents.row_count();
            let tables = counted(self.dump.contents.table_count(), "table");
            proofs.push(format!("it has all {rows} rows of the dump's {tables}"));
        }

        let checks = &self.drill.checks;
        for check in checks.health.iter().chain(&checks.command) {
            match self.drill.until_passed(container, check).await? {
                Outcome::Failed(why) => return Err(Stop::Failed(why)),
                Outcome::Passed(proof) => proofs.push(proof),
                _ => {}
            }
        }

        // Without any check, the service must at least not exit on the loaded data.
        if proofs.is_empty() {
            self.drill.until_passed(container, &Check::of_open_port()).await?;
            container.end().await?.map_or(Ok(()), |end| Err(Stop::Failed(end)))?;
        }
        Ok(proofs.join("; "))
    }

    async fn give_data_to_transfer(&self, loading: DrillContainer) -> Step {
        let loaded = loading.folder_at(&self.drill.command.loaded_path).await?;
        let folder = self.folder.to_owned();
        let exchange = move || {
            // The container's volume gets the dump, and is removed with it.
            folders::exchange(&loaded, &folder)?;
            rustix::fs::syncfs(File::open(&folder)?)?;
            Target::open(&folder)
        };
        let target = blocking(exchange).await?;

        loading.remove().await?;
        *self.drill.transfer.incoming.lock().await = Incoming::Open(target.into());
        Ok(())
    }

    fn stop_if_incomplete(&self) -> Step {
        if self.missing.is_empty() || self.drill.command.may_be_incomplete {
            return Ok(());
        }
        Err(Stop::Incomplete)
    }

    fn describe_missing(&self) -> String {
        let (named, others) = self.missing.split_at(self.missing.len().min(NAMED_MAX));
        let more =
            if others.is_empty() { String::new() } else { format!("; and {} more", others.len()) };
        format!("the loaded database lacks: {}{more}", named.join("; "))
    }
}

/// Returns the user's command for the load, or an empty text.
fn given_command(command: &DrillCommand) -> &str {
    command.options.as_ref().map_or("", |options| &options.load)
}

/// Returns how a command has ended, unless it could not start or its container has exited.
fn exit_of(ran: Ran, subject: &str) -> Step<Exit> {
    match ran {
        Ran::Command(exit) if exit.has_not_run() => {
            Err(Status::failed_precondition(format!("{subject} {exit}")).into())
        }
        Ran::Command(exit) => Ok(exit),
        Ran::ContainerExited(end) => Err(Stop::Failed(end)),
    }
}
