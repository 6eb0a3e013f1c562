//! The node's side of a drill.
//!
//! 1. Get the image, find the check, and refuse if the disk lacks room.
//! 2. Restore the backups into one temporary volume.
//! 3. Start a `container` on them. For a dump, load it into that container, and
//!    compare its `rows`.
//! 4. Repeat the check until it succeeds, the container exits, or the time is up. If the
//!    service fails without any data too, it needs other services, and only its files are checked.
//! 5. For the restore of a dump, stop the container, and give its volume's data to the transfer.
//!
//! An error means that the drill could not be run. If the service does not work on the backup, the
//! result says so. What a drill leaves when it is interrupted goes with its temporary volume.

mod config;
mod container;
mod rows;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    fs::{self, File, Permissions},
    io::BufReader,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::Value;
use skep_diagnosis::finding::counted;
use skep_docker::server::engine::get;
use skep_folder_copy::{Target, room};
use skep_input::duration::duration_text;
use skep_objects::databases::Database;
use skep_proto::skep::{
    Backup, DrillCommand, DrillResult, ResticProgress, VolumeCommand, backup::Kind,
};
use skep_restic::{Progress, Restic};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

use self::{
    config::{Check, DUMP_PATH, Restored},
    container::{Container, Ran},
};
use super::{Done, ROOM_INTERVAL, details, exec, sql_dump::Format, unreadable};
use crate::volumes::{
    Volumes,
    docker::encoded,
    kept::folders,
    streams::{blocking, disk_error},
    transfers::{Incoming, Transfer},
};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The waits before each attempt to load a dump. An image that creates a new database often starts
/// a temporary server for that, which looks ready and then stops.
const LOAD_DELAYS: [Duration; 3] =
    [Duration::from_secs(2), Duration::from_secs(8), Duration::from_secs(30)];
/// A load that has failed after a longer time has reached the real server.
const RELOAD_TIME_MAX: Duration = Duration::from_secs(60);
/// A loaded dump takes about twice its size, beside the dump itself.
const DUMP_ROOM_FACTOR: u64 = 3;
/// A drill ends before the disk reaches its reserve, at which the node would delete kept data.
const ROOM_MARGIN_BYTES: u64 = 64 << 20;
/// The file in the temporary volume that gets the error output of a load.
const LOAD_LOG: &str = "load.log";
/// The queries for this many tables fit into the argument of one command.
const TABLES_PER_COMMAND: usize = 200;

enum Outcome {
    /// The service works on the backup. The text says what has succeeded.
    Passed(String),
    /// The service does not start alone. The text says what was checked instead.
    FilesOnly(String),
    /// The service does not work on the backup. The text says why.
    Failed(String),
}

struct Drill<'d> {
    volumes: &'d Volumes,
    command: &'d DrillCommand,
    transfer: &'d Transfer,
    health_check: Option<Check>,
    /// `None` only in a restore, and if the rows of a dump are counted.
    check: Option<Check>,
    timeout: Duration,
}

impl Volumes {
    pub(in crate::volumes) async fn drill(
        &self,
        command: &VolumeCommand,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        let details = details(command)?;
        let order =
            details.drill.as_ref().ok_or_else(|| Status::invalid_argument("it has no drill"))?;
        let (health_check, check) = self.checks(order).await?;
        let transfer = self.transfers.lock().begin_again(&command.name, command.transfer_id);
        let folder = self.create_temporary(&command.name, &transfer).await?;
        self.check_drill_room(&order.backups, &folder).await?;

        let seconds = order.options.as_ref().map_or(0, |options| options.timeout_seconds);
        let timeout = Duration::from_secs(seconds.clamp(1, u32::MAX.into()).cast_unsigned());
        let drill = Drill {
            volumes: self,
            command: order,
            transfer: &transfer,
            health_check,
            check,
            timeout,
        };
        let restic = self.restic(details);
        let began = Instant::now();
        let outcome = tokio::select! {
            outcome = drill.run(&restic, &folder, progress) => outcome,
            status = until_room_is_short(&folder) => Err(status),
        };
        let restore_millis = began.elapsed().as_millis().try_into().unwrap_or(u64::MAX);

        // A restore keeps its transfer, which now has the loaded data. Any other transfer ends
        // here, so that the refresh removes its temporary volume and its container.
        let is_loaded = is_restore(order) && matches!(outcome, Ok(Outcome::Passed(_)));
        if !is_loaded {
            drop(self.transfers.lock().take(&command.name, command.transfer_id));
        }
        drop(transfer);
        self.refresh().await?;
        let result = match outcome? {
            Outcome::Passed(proof) => {
                DrillResult { proof, restore_millis, is_loaded, ..Default::default() }
            }
            Outcome::FilesOnly(proof) => {
                DrillResult { proof, restore_millis, is_files_only: true, ..Default::default() }
            }
            Outcome::Failed(failure) => DrillResult { failure, ..Default::default() },
        };
        let result = DrillResult { has_counted_rows: counts_rows(order), ..result };
        Ok(ResticProgress { drill: Some(result), ..Default::default() })
    }

    /// The health check, and the check that decides.
    async fn checks(&self, order: &DrillCommand) -> Done<(Option<Check>, Option<Check>)> {
        let spec = order.container.clone().unwrap_or_default();
        self.docker
            .pull(&spec.image, &spec.pull_options.clone().unwrap_or_default().registry_auth)
            .await?;
        let image: Value =
            self.docker.read(get(&format!("/images/{}/json", encoded(&spec.image)))).await?;
        let health_check = Check::of_health(&spec, &image);
        let command = order.options.as_ref().map_or("", |options| &options.command);
        let check = Check::of_command(command).or_else(|| health_check.clone());
        if check.is_none() && !is_restore(order) && !counts_rows(order) {
            return Err(Status::failed_precondition(
                "the service has no health check; give a command that succeeds only on good data, \
                 with --command or the label skep.volume-backup.drill-command",
            ));
        }
        Ok((health_check, check))
    }

    /// Refuses the drill if the disk lacks room for the restored backups.
    async fn check_drill_room(&self, backups: &[Backup], folder: &Path) -> Done {
        let mut needed = ROOM_MARGIN_BYTES;
        for backup in backups {
            let bytes = if backup.kind() == Kind::Dump {
                backup.size_bytes.saturating_mul(DUMP_ROOM_FACTOR)
            } else {
                // A sparse file takes less space than its size. The live data tells how much.
                let live = self.inspect(&backup.volume).await.ok().filter(|live| live.exists);
                live.map_or(backup.size_bytes, |live| live.size_bytes.min(backup.size_bytes))
            };
            needed = needed.saturating_add(bytes);
        }
        let folder = folder.to_owned();
        let free = blocking(move || room(&folder)).await?.bytes;
        if needed <= free {
            return Ok(());
        }
        Err(Status::resource_exhausted(format!(
            "its disk has room for {} MiB, and the drill needs {} MiB; free some space there",
            free >> 20,
            needed.div_ceil(1 << 20)
        )))
    }
}

impl Drill<'_> {
    async fn run(&self, restic: &Restic, folder: &Path, progress: &Progress) -> Done<Outcome> {
        let restored = self.restore(restic, folder, progress).await?;
        match restored.dump.clone() {
            Some(dump) => self.on_dump(dump, &restored, folder).await,
            None => self.on_files(&restored).await,
        }
    }

    /// Loads the dump into a new container, and checks that. Each attempt has its own container.
    async fn on_dump(&self, dump: PathBuf, restored: &Restored, folder: &Path) -> Done<Outcome> {
        let file = dump.clone();
        let (format, missing_end) = blocking(move || {
            let format = Format::of(&file)?;
            Ok((format, format.missing_end(&file)?))
        })
        .await?;
        if let Some(failure) = missing_end {
            return Ok(Outcome::Failed(failure));
        }
        let load = self.load_command(format)?;
        let mut command = self.command.clone();
        // The dump of a whole server has all that the init scripts create, so both would collide.
        if format == Format::PostgresServer {
            config::hide_init_scripts(&mut command);
        }
        let mut failure = String::new();
        for delay in LOAD_DELAYS {
            let container = self.start(&command, restored).await?;
            if let Some(check) = &self.health_check {
                // The health check may need the data, so the load is tried also if it fails.
                let _ = timeout_at(
                    Instant::now() + RELOAD_TIME_MAX,
                    self.until_passed(&container, check),
                )
                .await;
            }
            sleep(delay).await;
            let began = Instant::now();
            match self.load(&container, &load, format, folder.join(LOAD_LOG)).await? {
                Outcome::Failed(why) => failure = why,
                Outcome::Passed(_) | Outcome::FilesOnly(_) => {
                    let loaded = match format.database() {
                        Some(database) if counts_rows(self.command) => {
                            compare_rows(&container, database, dump).await?
                        }
                        _ => Outcome::Passed(String::new()),
                    };
                    let Outcome::Passed(rows) = loaded else { return Ok(loaded) };
                    return self.after_load(container, folder, rows).await;
                }
            }
            container.remove().await?;
            if began.elapsed() > RELOAD_TIME_MAX {
                break;
            }
        }
        Ok(Outcome::Failed(failure))
    }

    /// Starts the service on the restored files, and checks it. A failure counts against the
    /// backup, unless the service fails in the same way without it.
    async fn on_files(&self, restored: &Restored) -> Done<Outcome> {
        let container = self.start(self.command, restored).await?;
        let outcome = self.check(&container).await?;
        if !matches!(outcome, Outcome::Failed(_)) {
            return Ok(outcome);
        }
        // A service that is alone on its networks misses no other service in the drill.
        if !self.command.has_neighbours {
            return Ok(outcome);
        }
        let has_exited = container.end().await?.is_some();
        let has_command = self.check != self.health_check;
        // The user's command is meant to fail on a service that runs without its data.
        if has_command && !has_exited {
            return Ok(outcome);
        }
        container.remove().await?;
        if self.fails_without_data(restored, has_exited).await? {
            return self.check_files_only(restored, has_command).await;
        }
        Ok(outcome)
    }

    /// Whether the service fails on empty volumes as it has on the backup: both containers have
    /// exited, or both keep running. Only that tells a bad backup from a need for other services.
    async fn fails_without_data(&self, restored: &Restored, has_exited: bool) -> Done<bool> {
        let empty = self.start(&config::without_data(self.command, restored), restored).await?;
        let health = match &self.health_check {
            Some(check) => self.until_passed(&empty, check).await?,
            None => self.until_passed(&empty, &Check::of_exit()).await?,
        };
        let fails_alike =
            matches!(health, Outcome::Failed(_)) && empty.end().await?.is_some() == has_exited;
        empty.remove().await?;
        Ok(fails_alike)
    }

    /// Runs the user's command, if there is one, in a container that does not start the service.
    async fn check_files_only(&self, restored: &Restored, has_command: bool) -> Done<Outcome> {
        let shown = "the service does not start without the other services, also on empty \
                     volumes, so this shows only that its files restore";
        let check = match &self.check {
            Some(check) if has_command => check,
            _ => return Ok(Outcome::FilesOnly(shown.to_owned())),
        };
        let idle = self.start(&config::without_program(self.command), restored).await?;
        match self.until_passed(&idle, check).await? {
            Outcome::Failed(why) => Err(Status::failed_precondition(format!(
                "the service does not start without the other services, and on its files alone \
                 {why}; give a command that only reads the files, or check the backup"
            ))),
            _ => Ok(Outcome::FilesOnly(format!("{shown}, and that the command succeeds on them"))),
        }
    }

    async fn restore(&self, restic: &Restic, folder: &Path, progress: &Progress) -> Done<Restored> {
        let mut restored = Restored { data: BTreeMap::new(), dump: None };
        for (index, backup) in self.command.backups.iter().enumerate() {
            let parent = folder.join(index.to_string());
            let created = parent.clone();
            blocking(move || fs::create_dir(created)).await?;
            let path =
                restic.restore_into(&backup.id, &parent, progress).await.map_err(unreadable)?;
            if backup.kind() == Kind::Dump {
                // The user of the container reads it. The folder above it is private.
                let dump: PathBuf = restored.dump.insert(path).clone();
                blocking(move || fs::set_permissions(dump, Permissions::from_mode(0o444))).await?;
            } else {
                restored.data.insert(backup.volume.clone(), path);
            }
        }
        Ok(restored)
    }

    async fn start(&self, command: &DrillCommand, restored: &Restored) -> Done<Container> {
        Container::start(&self.volumes.docker, command, restored, &self.transfer.temporary_name)
            .await
    }

    fn load_command(&self, format: Format) -> Done<String> {
        let given = self.command.options.as_ref().map_or("", |options| &options.load);
        if !given.is_empty() {
            return Ok(given.to_owned());
        }
        format.database().map(Database::client_command).ok_or_else(|| {
            Status::failed_precondition(
                "only you know how to load this dump; add --load with the command that reads it \
                 from its standard input, such as --load 'psql -U postgres DATABASE'",
            )
        })
    }

    async fn load(
        &self,
        container: &Container,
        load: &str,
        format: Format,
        log: PathBuf,
    ) -> Done<Outcome> {
        // Only the errors are kept: a large dump has millions of statements.
        let words = exec::shell(&format!(r#"run "$1" < {DUMP_PATH} 2>&1 > /dev/null"#), load);
        let output = tokio::fs::File::create(&log).await.map_err(disk_error)?;
        let mut ran = container.run(&words, output).await?;
        let read = move || {
            Ok((format.first_error(BufReader::new(File::open(&log)?))?, exec::end_of_file(&log)?))
        };
        let (error, end) = blocking(read).await?;
        if let Ran::Command(exit) = &mut ran {
            exit.output = end;
        }
        match ran {
            Ran::Command(exit) if exit.code == 0 => Ok(match error {
                Some(error) => Outcome::Failed(format!("the dump does not load: {error}")),
                None => Outcome::Passed(exit.output),
            }),
            Ran::Command(exit) if exit.has_not_run() => {
                Err(Status::failed_precondition(format!("the command that loads the dump {exit}")))
            }
            Ran::Command(exit) => {
                Ok(Outcome::Failed(format!("the command that loads the dump {exit}")))
            }
            Ran::ContainerExited(end) => Ok(Outcome::Failed(end)),
        }
    }

    /// Checks the loaded database. In a restore, its files then become the data of the transfer.
    async fn after_load(&self, container: Container, folder: &Path, rows: String) -> Done<Outcome> {
        let outcome = match self.check(&container).await? {
            Outcome::Passed(proof) if !rows.is_empty() => {
                Outcome::Passed(format!("{rows}; {proof}"))
            }
            outcome => outcome,
        };
        if !is_restore(self.command) || matches!(outcome, Outcome::Failed(_)) {
            return Ok(outcome);
        }
        container.stop().await?;
        let loaded = container.folder_at(&self.command.loaded_path).await?;
        let folder = folder.to_owned();
        let target = blocking(move || {
            // The container's volume gets the dump, and is removed with it.
            folders::exchange(&loaded, &folder)?;
            rustix::fs::syncfs(File::open(&folder)?)?;
            Target::open(&folder)
        })
        .await?;
        container.remove().await?;
        *self.transfer.incoming.lock().await = Incoming::Open(target.into());
        Ok(outcome)
    }

    async fn check(&self, container: &Container) -> Done<Outcome> {
        match &self.check {
            Some(check) => self.until_passed(container, check).await,
            None => Ok(Outcome::Passed("the dump has loaded".to_owned())),
        }
    }

    async fn until_passed(&self, container: &Container, check: &Check) -> Done<Outcome> {
        let Check { name, words } = check;
        let deadline = Instant::now() + self.timeout;
        let mut last = "has not ended".to_owned();
        while let Ok(ran) = timeout_at(deadline, container.run(words, tokio::io::sink())).await {
            match ran? {
                Ran::Command(exit) if exit.code == 0 && exit.output.is_empty() => {
                    return Ok(Outcome::Passed(format!("{name} has succeeded")));
                }
                Ran::Command(exit) if exit.code == 0 => {
                    return Ok(Outcome::Passed(format!("{name} has printed: {}", exit.output)));
                }
                Ran::Command(exit) if exit.has_not_run() => {
                    return Err(Status::failed_precondition(format!("{name} {exit}")));
                }
                Ran::Command(exit) => last = exit.to_string(),
                Ran::ContainerExited(end) => return Ok(Outcome::Failed(end)),
            }
            sleep(CHECK_INTERVAL).await;
        }
        Ok(Outcome::Failed(format!(
            "{name} has not succeeded within {}; it {last}",
            duration_text(self.timeout)
        )))
    }
}

/// Whether the rows of a loaded dump are counted. They are not if the user has given the command
/// that loads it, because the database may then need other credentials than those of the image.
fn counts_rows(command: &DrillCommand) -> bool {
    command.backups.iter().any(|backup| backup.kind() == Kind::Dump)
        && command.options.iter().all(|options| options.load.is_empty())
}

async fn compare_rows(container: &Container, database: Database, dump: PathBuf) -> Done<Outcome> {
    let read = move || rows::tables(database, &mut BufReader::new(File::open(dump)?));
    let tables = blocking(read).await?;
    for some in tables.chunks(TABLES_PER_COMMAND) {
        let mut words = exec::shell(r#"printf %s "$2" | run "$1""#, &database.client_command());
        words.push(rows::count_script(some));
        let mut output = Vec::new();
        let errors = match container.run(&words, &mut output).await? {
            Ran::Command(exit) => exit.output,
            Ran::ContainerExited(end) => return Ok(Outcome::Failed(end)),
        };
        if let Some(why) = rows::first_difference(some, &String::from_utf8_lossy(&output)) {
            return Ok(Outcome::Failed(
                format!("after the load, {why} {errors}").trim().to_owned(),
            ));
        }
    }
    let count: u64 = tables.iter().map(|table| table.rows).sum();
    let tables = counted(tables.len(), "table");
    Ok(Outcome::Passed(format!("it has all {count} rows of the dump's {tables}")))
}

/// Whether the command restores a dump into a volume, and so keeps the data that it has loaded.
fn is_restore(command: &DrillCommand) -> bool {
    !command.loaded_path.is_empty()
}

async fn until_room_is_short(folder: &Path) -> Status {
    loop {
        let folder = folder.to_owned();
        match blocking(move || room(&folder)).await {
            Ok(free) if free.bytes >= ROOM_MARGIN_BYTES / 2 => sleep(ROOM_INTERVAL).await,
            Ok(_) => {
                return Status::resource_exhausted(
                    "the drill has ended, because its disk was filling up",
                );
            }
            Err(status) => return status,
        }
    }
}
