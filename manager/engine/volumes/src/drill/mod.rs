//! The node's side of a drill.
//!
//! 1. Get the image, find the check, and refuse if the disk lacks room.
//! 2. Restore the backups into one temporary volume.
//! 3. Start a `container` on them. A dump is first turned into files, which `load` does.
//! 4. Repeat the check until it succeeds, the container exits, or the time is up. If the
//!    service fails without any data too, it needs other services, and only its files are checked.
//! 5. For the restore of a dump, stop the container, and give its volume's data to the transfer.
//!
//! An error means that the drill could not be run. If the service does not work on the backup, the
//! result says so. What a drill leaves when it is interrupted goes with its temporary volume.

pub(crate) mod config;
pub(crate) mod container;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fs, path::Path, time::Duration};

use skep_folder_copy::room;
use skep_input::duration::duration_text;
use skep_proto::skep::{
    Backup, DrillCommand, DrillResult, ResticProgress, VolumeCommand, backup::Kind,
};
use skep_restic::{Progress, Restic};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

use self::{
    config::{Check, Restored},
    container::{DrillContainer, Ran},
};
use crate::{
    Volumes,
    backups::{Done, ROOM_INTERVAL, details, unreadable},
    load,
    streams::blocking,
    transfers::Transfer,
};

pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The disk space needed to load a dump, as a multiple of its size. The loaded data takes about
/// twice its size, besides the dump itself.
const DUMP_ROOM_FACTOR: u64 = 3;
/// The free space above the disk's reserve at which a drill ends. At the reserve, the node would
/// delete kept data.
const ROOM_MARGIN_BYTES: u64 = 64 << 20;

pub(crate) enum Outcome {
    /// The service works on the backup. The text says what has succeeded.
    Passed(String),
    /// The service does not start alone. The text says what was checked instead.
    FilesOnly(String),
    /// The transfer has the data of a loaded dump. The texts are warnings.
    Loaded(Vec<String>),
    /// The database that was loaded from a dump lacks a part. The text names that.
    Incomplete(String),
    /// The service does not work on the backup. The text says why.
    Failed(String),
}

/// The checks that show whether the service works.
pub(crate) struct Checks {
    pub health: Option<Check>,
    /// The check command that the user has configured, if any.
    pub command: Option<Check>,
    /// Whether the image declares a port, and so is that of a server.
    pub has_port: bool,
}

pub(crate) struct Drill<'d> {
    volumes: &'d Volumes,
    pub command: &'d DrillCommand,
    pub transfer: &'d Transfer,
    pub checks: Checks,
    timeout: Duration,
}

impl Volumes {
    pub(crate) async fn drill(
        &self,
        command: &VolumeCommand,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        let details = details(command)?;
        let order =
            details.drill.as_ref().ok_or_else(|| Status::invalid_argument("it has no drill"))?;
        let checks = self.checks(order).await?;
        let transfer = self.transfers.lock().begin_again(&command.name, command.transfer_id);
        let folder = self.create_temporary(&command.name, &transfer).await?;
        self.check_drill_room(&order.backups, &folder).await?;

        let seconds = order.options.as_ref().map_or(0, |options| options.timeout_seconds);
        let timeout = Duration::from_secs(seconds.clamp(1, u32::MAX.into()).cast_unsigned());
        let drill = Drill { volumes: self, command: order, transfer: &transfer, checks, timeout };
        let restic = self.restic(details);
        let began = Instant::now();
        let outcome = tokio::select! {
            outcome = drill.run(&restic, &folder, progress) => outcome,
            status = until_room_is_short(&folder) => Err(status),
        };
        let restore_millis = began.elapsed().as_millis().try_into().unwrap_or(u64::MAX);

        // A restore keeps its transfer, which now has the loaded data. Any other transfer ends
        // here, so that the refresh removes its temporary volume and its container.
        let is_loaded = matches!(outcome, Ok(Outcome::Loaded(_)));
        if !is_loaded {
            drop(self.transfers.lock().take(&command.name, command.transfer_id));
        }
        drop(transfer);
        self.refresh().await?;
        let result = match outcome? {
            Outcome::Passed(proof) => DrillResult { proof, restore_millis, ..Default::default() },
            Outcome::Loaded(warnings) => DrillResult { is_loaded, warnings, ..Default::default() },
            Outcome::Incomplete(failure) => {
                DrillResult { failure, is_incomplete: true, ..Default::default() }
            }
            Outcome::FilesOnly(proof) => {
                DrillResult { proof, restore_millis, is_files_only: true, ..Default::default() }
            }
            Outcome::Failed(failure) => DrillResult { failure, ..Default::default() },
        };
        Ok(ResticProgress { drill: Some(result), ..Default::default() })
    }

    /// Gets the image, and finds out how the service is checked.
    async fn checks(&self, order: &DrillCommand) -> Done<Checks> {
        let spec = order.container.clone().unwrap_or_default();
        self.pull(&spec.image, &spec.pull_options.clone().unwrap_or_default().registry_auth)
            .await?;
        let image = self.docker.image(&spec.image).await?.config;

        let health = Check::of_health(&spec, &image);
        let command =
            order.options.as_ref().and_then(|options| Check::of_command(&options.command));
        if health.is_none() && command.is_none() && !is_restore(order) && !counts_rows(order) {
            return Err(Status::failed_precondition(
                "the service has no health check; give a command that succeeds only on good data, \
                 with --command or the label skep.volume-backup.drill-command",
            ));
        }

        Ok(Checks { health, command, has_port: !image.exposed_ports.is_empty() })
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
            Some(dump) => load::run(self, dump, &restored, folder).await,
            None => self.on_files(&restored).await,
        }
    }

    /// Starts the service on the restored files, and checks it. A failure counts against the
    /// backup, unless the service fails in the same way without it.
    async fn on_files(&self, restored: &Restored) -> Done<Outcome> {
        let container = self.start(self.command, restored).await?;
        let Checks { health, command, .. } = &self.checks;
        let Some(check) = command.as_ref().or(health.as_ref()) else {
            return Err(Status::invalid_argument("it has no dump, and nothing that checks files"));
        };
        let outcome = self.until_passed(&container, check).await?;
        if !matches!(outcome, Outcome::Failed(_)) {
            return Ok(outcome);
        }
        // A service that is alone on its networks misses no other service in the drill.
        if !self.command.has_neighbours {
            return Ok(outcome);
        }
        let has_exited = container.end().await?.is_some();
        let has_command = command.is_some();
        // The user's command is meant to fail on a service that runs without its data.
        if has_command && !has_exited {
            return Ok(outcome);
        }
        container.remove().await?;
        if self.fails_without_data(restored, has_exited).await? {
            return self.check_files_only(restored).await;
        }
        Ok(outcome)
    }

    /// Whether the service fails on empty volumes as it has on the backup: both containers have
    /// exited, or both keep running. Only that tells a bad backup from a need for other services.
    async fn fails_without_data(&self, restored: &Restored, has_exited: bool) -> Done<bool> {
        let empty = self.start(&config::without_data(self.command, restored), restored).await?;
        let health = match &self.checks.health {
            Some(check) => self.until_passed(&empty, check).await?,
            None => self.until_passed(&empty, &Check::of_exit()).await?,
        };
        let fails_alike =
            matches!(health, Outcome::Failed(_)) && empty.end().await?.is_some() == has_exited;
        empty.remove().await?;
        Ok(fails_alike)
    }

    /// Runs the user's command, if there is one, in a container that does not start the service.
    async fn check_files_only(&self, restored: &Restored) -> Done<Outcome> {
        let shown = "the service does not start without the other services, also on empty \
                     volumes, so this shows only that its files restore";
        let Some(check) = &self.checks.command else {
            return Ok(Outcome::FilesOnly(shown.to_owned()));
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
                restored.dump = Some(path);
            } else {
                restored.data.insert(backup.volume.clone(), path);
            }
        }
        Ok(restored)
    }

    pub(crate) async fn start(
        &self,
        command: &DrillCommand,
        restored: &Restored,
    ) -> Done<DrillContainer> {
        DrillContainer::start(
            &self.volumes.docker,
            command,
            restored,
            &self.transfer.temporary_name,
        )
        .await
    }

    pub(crate) async fn until_passed(
        &self,
        container: &DrillContainer,
        check: &Check,
    ) -> Done<Outcome> {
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

/// Whether the rows of a loaded dump are sure to be counted. If the user has given the command that
/// loads it, the dump may have an unknown format, or the database may need other credentials.
fn counts_rows(command: &DrillCommand) -> bool {
    command.backups.iter().any(|backup| backup.kind() == Kind::Dump)
        && command.options.iter().all(|options| options.load.is_empty())
}

/// Whether the command restores a dump into a volume, and so keeps the data that it has loaded.
pub(crate) fn is_restore(command: &DrillCommand) -> bool {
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
