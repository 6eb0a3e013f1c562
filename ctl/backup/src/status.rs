//! `skep backup status` and `repository inspect`: schedules and results, as the leader has them.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    output::{Column, InspectOptions, ListOptions, bytes, column, without_empty_last},
    session::Session,
};
use skep_ctl_operations::repository::{
    rows::{self, SWARM_STATE, age, name_with_slot},
    runs::{self, progress},
    summary,
};
use skep_proto::skep::{BackupRun, BackupStatus, RepositorySummary, backup_run::Kind};
use skep_shapes::time::timestamp;

const COLUMNS: &[Column] = &[
    column("Name", "NAME"),
    column("LastGood", "LAST GOOD"),
    column("Size", "SIZE"),
    column("Next", "NEXT"),
    column("Status", "STATUS"),
    column("Error", "ERROR"),
];

/// Show the last and the next backup of each volume and of the swarm's state, and what runs now
#[derive(Debug, clap::Args)]
pub struct Status {
    #[command(flatten)]
    options: ListOptions,
}

/// Show the repository without its keys, the results of its schedules, and what runs now
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep backup repository inspect --format '{{.URL}} {{.Host}}'")]
pub struct Inspect {
    #[command(flatten)]
    options: InspectOptions,
}

impl Status {
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (repository, running) = read(&session.connection).await?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let now = i64::try_from(now).unwrap_or(i64::MAX);
        let statuses = &repository.statuses;
        let has_damage = statuses.iter().any(|status| status.is_damaged);
        let mut rows = Vec::from_iter(
            statuses.iter().map(|status| row(status, &running, state(status, has_damage, now))),
        );
        let others = running.iter().filter(|run| !statuses.iter().any(|status| run.is_for(status)));
        rows.extend(others.map(run_row));
        session.output.list(without_empty_last(COLUMNS, &rows), &rows, &self.options)
    }
}

impl Inspect {
    pub(crate) async fn run(self, session: &mut Session) -> Result<(), Failure> {
        let (repository, running) = read(&session.connection).await?;
        let settings = repository.settings.unwrap_or_default();
        let details = json!({
            "ID": repository.id,
            "URL": repository.url,
            "Host": repository.host,
            "Settings": {
                "Schedule": settings.schedule,
                "Keep": settings.keep,
                "CheckSchedule": settings.check_schedule,
            },
            "Statuses": Vec::from_iter(repository.statuses.iter().map(status_details)),
            "Runs": Vec::from_iter(running.iter().map(run_details)),
        });
        session.output.inspect(&[details], &self.options)
    }
}

/// The repository, and the runs that have not ended.
async fn read(connection: &Connection) -> Result<(RepositorySummary, Vec<BackupRun>), Failure> {
    let mut repository = summary(connection).await?;
    repository.statuses.sort_by_key(|status| (status.kind, status.volume.clone(), status.slot));
    let mut running = runs::list(connection).await?;
    running.retain(|run| !run.has_ended());
    Ok((repository, running))
}

fn row(status: &BackupStatus, running: &[BackupRun], state: &str) -> Value {
    let name = match status.kind() {
        Kind::Volumes => name_with_slot(&status.volume, status.slot),
        Kind::Swarm => SWARM_STATE.to_owned(),
        other => other.word().to_owned(),
    };
    let last_good =
        if status.succeeded_at == 0 { "never".into() } else { age(status.succeeded_at) };
    let run = running.iter().find(|run| run.is_for(status));
    json!({
        "ID": name,
        "Name": name,
        "LastGood": last_good,
        "Size": status.last.as_ref().map(|last| bytes(last.size_bytes)).unwrap_or_default(),
        "Next": time(status.next_at).unwrap_or_default(),
        "Status": run.map_or_else(|| state.to_owned(), progress),
        "Error": status.error,
    })
}

fn state(status: &BackupStatus, has_damage: bool, now: i64) -> &'static str {
    if status.is_damaged {
        "damaged"
    } else if status.kind() == Kind::Volumes && status.schedule.is_empty() {
        "no label"
    } else if !status.error.is_empty() {
        "failed"
    } else if status.overdue_at != 0 && status.overdue_at <= now {
        "overdue"
    } else if status.succeeded_at == 0 {
        "scheduled"
    } else if has_damage && status.last.is_some() {
        "may be damaged"
    } else if status.last.as_ref().is_some_and(|last| last.shrunk_from_bytes > 0) {
        "much smaller"
    } else {
        "ok"
    }
}

/// The row of a run that has no schedule, such as a restore.
fn run_row(run: &BackupRun) -> Value {
    let title = run.title();
    let name = title.strip_prefix("the ").unwrap_or(&title);
    json!({
        "ID": name,
        "Name": name,
        "LastGood": "",
        "Size": "",
        "Next": "",
        "Status": progress(run),
        "Error": "",
    })
}

fn status_details(status: &BackupStatus) -> Value {
    json!({
        "Kind": status.kind().word(),
        "Volume": status.volume,
        "Slot": status.slot,
        "Service": status.service_name,
        "Schedule": status.schedule,
        "Last": status.last.as_ref().map(rows::row),
        "SucceededAt": time(status.succeeded_at),
        "NextAt": time(status.next_at),
        "OverdueAt": time(status.overdue_at),
        "FailedAt": time(status.failed_at),
        "Failures": status.failures,
        "Error": status.error,
        "Damaged": status.is_damaged,
    })
}

fn run_details(run: &BackupRun) -> Value {
    json!({
        "Number": run.number,
        "Kind": run.kind().word(),
        "Phase": run.phase().word(),
        "Volumes": run.names(),
        "Service": run.service_name,
        "Node": run.hostname,
        "DoneBytes": run.done_bytes,
        "TotalBytes": run.total_bytes,
        "Message": run.message,
        "CreatedAt": time(run.created_at),
        "StartedAt": time(run.started_at),
    })
}

fn time(seconds: i64) -> Option<String> {
    (seconds != 0).then(|| timestamp(seconds))
}
