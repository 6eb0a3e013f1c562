//! `skep backup run`, `drill`, `check`, `prune` and `cancel`: work with the repository outside its
//! schedule.

use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use skep_ctl_base::{
    connect::Connection, console::was_interrupted, errors::Failure, session::Session,
};
use skep_ctl_operations::{
    repository::{self, failed, runs},
    wait::WaitOptions,
};
use skep_input::duration::duration;
use skep_proto::skep::{
    BackupRun, DrillOptions, StartBackupRunsRequest, StartDrillsRequest, backup_run::Kind,
};

/// Back up volumes and the swarm's state to the repository now
///
/// Each volume is saved in the way that the label skep.volume-backup of its service says, which may
/// stop its tasks briefly. Projects without it are paused. The exit code is 1 if a backup fails,
/// or if data has lost its label.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep backup run
  skep backup run shop_data
  skep backup run --swarm")]
pub struct Run {
    /// Back up the swarm's state, and only the volumes that are named
    #[arg(long)]
    swarm: bool,
    #[command(flatten)]
    wait: WaitOptions,
    /// Names of the volumes, or of their services [default: all that get backups, and the swarm's
    /// state]
    volumes: Vec<String>,
}

/// Prove a backup: restore it into temporary volumes, and start the service's image on them
///
/// The container has no network, and the live service keeps running. The drill passes when the
/// health check or the command succeeds. The exit code is 1 if it does not.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep backup drill shop_db
  skep backup drill --command 'psql -U postgres -c \"table orders limit 1\"' shop_db
  skep backup drill --load 'psql -U postgres' shop_db")]
pub struct Drill {
    /// Shell command that must succeed in the container [default: that of the label
    /// skep.volume-backup.drill-command, or the health check]
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    command: Option<String>,
    /// Shell command that loads a dump from its standard input [default: that of the label
    /// skep.volume-backup.drill-load]
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    load: Option<String>,
    /// Time in which the command or the health check must succeed [default: that of the label
    /// skep.volume-backup.drill-timeout, or 2m]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    check_timeout: Option<Duration>,
    #[command(flatten)]
    wait: WaitOptions,
    /// Names of the services, or of their volumes [default: all services with backups]
    services: Vec<String>,
}

/// Check the repository now, and read a quarter of its data back
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep backup check --all")]
pub struct Check {
    /// Read all data
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    wait: WaitOptions,
}

/// Delete the backups that the retention does not keep, as the daily cleanup does
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep backup prune")]
pub struct Prune {
    #[command(flatten)]
    wait: WaitOptions,
}

/// Cancel running backups, restores, drills, checks and cleanups
#[derive(Debug, clap::Args)]
pub struct Cancel {
    /// Timeout for them to end; exit code 3 on timeout
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    wait: Option<Duration>,
    /// Only the backups and restores of this volume, or the drills of this service
    volume: Option<String>,
}

impl Run {
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let is_of_all = !self.swarm && self.volumes.is_empty();
        let mut started = Vec::new();
        if !self.swarm || !self.volumes.is_empty() {
            let request =
                StartBackupRunsRequest { volumes: self.volumes, ..request(Kind::Volumes) };
            started = start(&session.connection, request, "start the backup").await?;
        }
        if self.swarm {
            started.extend(swarm_backup(&session.connection).await?);
        }

        let finished = runs::finish(&mut session, started, &self.wait).await;
        if !is_of_all || was_interrupted() {
            return finished;
        }
        let unsaved = crate::status::name_unsaved(&session.connection).await;
        match (finished, unsaved) {
            (Err(failure), Err(unsaved)) => {
                crate::warn(&unsaved.to_string());
                Err(failure)
            }
            (finished, unsaved) => finished.and(unsaved),
        }
    }
}

impl Drill {
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let seconds = self.check_timeout.map_or(0, |timeout| timeout.as_secs().max(1));
        let options = DrillOptions {
            command: self.command.unwrap_or_default(),
            load: self.load.unwrap_or_default(),
            timeout_seconds: seconds.try_into().unwrap_or(i64::MAX),
        };
        let request = StartDrillsRequest { names: self.services, options: Some(options) };
        let reply =
            session.connection.repository().start_drills(session.connection.request(request)).await;
        let started = reply.map_err(failed("start the drill"))?.into_inner().runs;
        runs::finish(&mut session, started, &self.wait).await
    }
}

impl Check {
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let request = StartBackupRunsRequest { read_all: self.all, ..request(Kind::Check) };
        let started = start(&session.connection, request, "start the check").await?;
        runs::finish(&mut session, started, &self.wait).await
    }
}

impl Prune {
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let started =
            start(&session.connection, request(Kind::Cleanup), "start the cleanup").await?;
        runs::finish(&mut session, started, &self.wait).await
    }
}

impl Cancel {
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let volume = self.volume.unwrap_or_default();
        let cancelled = repository::cancel(&session.connection, &volume).await?;
        if cancelled.is_empty() {
            eprintln!(
                "Nothing was cancelled. To end a restore that has its data, use 'skep volume cancel'."
            );
        }
        runs::finish_cancelled(&mut session, cancelled, self.wait).await
    }
}

/// Starts a backup of the swarm's state.
pub async fn swarm_backup(connection: &Connection) -> Result<Vec<BackupRun>, Failure> {
    start(connection, request(Kind::Swarm), "start the backup of the swarm's state").await
}

fn request(kind: Kind) -> StartBackupRunsRequest {
    StartBackupRunsRequest { kind: kind.into(), ..Default::default() }
}

async fn start(
    connection: &Connection,
    request: StartBackupRunsRequest,
    doing: &str,
) -> Result<Vec<BackupRun>, Failure> {
    let reply = connection.repository().start_backup_runs(connection.request(request)).await;
    let started = reply.map_err(failed(doing))?.into_inner();
    started.warnings.iter().for_each(|text| crate::warn(text));
    Ok(started.runs)
}
