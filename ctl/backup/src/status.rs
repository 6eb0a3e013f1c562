//! `skep backup status` and `repository inspect`: schedules and results, as the leader has them.

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    output::{Column, InspectOptions, ListOptions, bytes, column, without_empty_last},
    session::Session,
};
use skep_ctl_operations::repository::{
    rows::{self, SWARM_STATE, age, name_with_slot},
    runs::{self, progress},
    summary_with_data,
};
use skep_docker_json::time::timestamp;
use skep_proto::skep::{
    BackupRun, BackupStatus, LocalData, RepositorySummary,
    backup_run::{Kind, Phase},
    backup_status::Verdict,
    local_data::{self, Coverage},
};

const COLUMNS: &[Column] = &[
    column("Name", "NAME"),
    column("LastGood", "LAST GOOD"),
    column("Size", "SIZE"),
    column("Next", "NEXT"),
    column("Status", "STATUS"),
    column("Error", "ERROR"),
];

/// Show the backups of all data and of the swarm, what gets none, open runs and failed restores
#[derive(Debug, clap::Args)]
pub struct Status {
    #[command(flatten)]
    options: ListOptions,
}

/// Show the repository without its keys, its last results, open runs and failed restores
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep backup repository inspect --format '{{.URL}} {{.Host}}'")]
pub struct Inspect {
    #[command(flatten)]
    options: InspectOptions,
}

impl Status {
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (repository, running) = read(&session.connection).await?;
        let statuses = &repository.statuses;
        let mut rows = Vec::from_iter(statuses.iter().map(|status| row(status, &running)));
        let volumes = statuses.iter().take_while(|status| status.kind() == Kind::Volumes).count();
        rows.splice(
            volumes..volumes,
            without_backups(&repository).map(|data| data_row(data, statuses)),
        );
        let others = running.iter().filter(|run| !statuses.iter().any(|status| run.is_for(status)));
        rows.extend(others.map(run_row));
        let has_pause = statuses.iter().any(|status| status.pause_millis > 0);
        let mut columns = without_empty_last(COLUMNS, &rows).to_vec();
        if has_pause {
            columns.insert(3, column("LastPause", "PAUSE"));
        }
        session.output.list(&columns, &rows, &self.options)
    }
}

impl Inspect {
    pub(crate) async fn run(self, session: &mut Session) -> Result<(), Failure> {
        let (repository, running) = read(&session.connection).await?;
        let settings = repository.settings.clone().unwrap_or_default();
        let details = json!({
            "ID": repository.id,
            "URL": repository.url,
            "Host": repository.host,
            "Settings": {
                "Schedule": settings.schedule,
                "Keep": settings.keep,
                "CheckSchedule": settings.check_schedule,
                "CleanupSchedule": settings.cleanup_schedule,
            },
            "Statuses": Vec::from_iter(repository.statuses.iter().map(status_details)),
            "WithoutBackups": Vec::from_iter(without_backups(&repository).map(data_details)),
            "Runs": Vec::from_iter(running.iter().map(run_details)),
        });
        session.output.inspect(&[details], &self.options)
    }
}

/// Returns the repository, and the runs that still matter: those that have not ended, and failed
/// restores that nobody has repeated. A restore has no status of its own, and outlasts its client.
async fn read(connection: &Connection) -> Result<(RepositorySummary, Vec<BackupRun>), Failure> {
    let mut repository = summary_with_data(connection).await?;
    repository.statuses.sort_by_key(|status| (status.kind, status.volume.clone(), status.slot));

    let all = runs::list(connection).await?;
    let restores = || all.iter().filter(|run| run.kind() == Kind::Restore);
    let is_failed_restore = |run: &BackupRun| {
        let repeats_it =
            |other: &BackupRun| other.number > run.number && other.names() == run.names();
        run.kind() == Kind::Restore && run.phase() == Phase::Failed && !restores().any(repeats_it)
    };
    let shown = all.iter().filter(|run| !run.has_ended() || is_failed_restore(run));
    Ok((repository, shown.cloned().collect()))
}

fn row(status: &BackupStatus, running: &[BackupRun]) -> Value {
    let name = match status.kind() {
        Kind::Volumes => name_with_slot(&status.volume, status.slot),
        Kind::Swarm => SWARM_STATE.to_owned(),
        Kind::Drill => format!("drill of {}", name_with_slot(&status.service_name, status.slot)),
        other => other.word().to_owned(),
    };
    let last_good =
        if status.succeeded_at == 0 { "never".into() } else { age(status.succeeded_at) };
    let run = running.iter().find(|run| run.is_for(status));
    let verdict = status.verdict();
    // A run that has not ended hides no problem.
    let state = match run {
        Some(run) if matches!(verdict, Verdict::Ok | Verdict::Scheduled) => progress(run),
        Some(run) => format!("{}; {}", verdict.word(), progress(run)),
        None => verdict.word().to_owned(),
    };
    json!({
        "ID": name,
        "Name": name,
        "LastGood": last_good,
        "Size": status.last.as_ref().filter(|_| status.kind() != Kind::Drill).map(|last| bytes(last.size_bytes)).unwrap_or_default(),
        "LastPause": match status.pause_millis {
            0 => String::new(),
            millis => format!("{:.2}s", millis as f64 / 1000.0),
        },
        "Next": time(status.next_at).unwrap_or_default(),
        "Status": state,
        "Error": status.error,
    })
}

/// Prints the names of the data that gets no backups, although no label has declined them. Returns
/// an error if some of that data had backups, on which somebody may still rely.
pub(crate) async fn name_unsaved(connection: &Connection) -> Result<(), Failure> {
    let repository = summary_with_data(connection).await?;
    let names = |coverage| {
        let all = repository.local_data.iter().filter(|data| data.coverage() == coverage);
        one_line(&Vec::from_iter(all.map(|data| data.name.as_str())).join(", "))
    };

    let (never_saved, ended) = (names(Coverage::NotSaved), names(Coverage::Ended));
    if !never_saved.is_empty() {
        eprintln!("Note: not saved: {never_saved}; see 'skep doctor'");
    }
    if ended.is_empty() {
        return Ok(());
    }
    Err(Failure::Invalid(format!(
        "no longer saved: {ended}; set the label skep.volume-backup of its service again, or to off"
    )))
}

/// The data that is not saved, unless its status says so already.
fn without_backups(repository: &RepositorySummary) -> impl Iterator<Item = &LocalData> {
    let has_no_label = |name: &String| {
        let mut statuses = repository.statuses.iter();
        statuses.any(|status| status.volume == *name && status.verdict() == Verdict::NoLabel)
    };
    let unsaved = repository.local_data.iter().filter(|data| data.coverage() != Coverage::Saved);
    unsaved.filter(move |data| !has_no_label(&data.name))
}

fn coverage(data: &LocalData) -> &'static str {
    match (data.coverage(), data.kind()) {
        (Coverage::Declined, _) => "declined",
        (_, local_data::Kind::Anonymous) => "not saved (anonymous volume)",
        _ => "not saved",
    }
}

fn data_row(data: &LocalData, statuses: &[BackupStatus]) -> Value {
    let has_dump = statuses.iter().any(|status| status.volume == data.name);
    let state = if has_dump { "not saved, unless the dump has it" } else { coverage(data) };
    row_without_status(&data.name, state)
}

fn data_details(data: &LocalData) -> Value {
    json!({ "Name": data.name, "Services": data.service_names, "Status": coverage(data) })
}

/// The row of a run that has no schedule, such as a restore.
fn run_row(run: &BackupRun) -> Value {
    let title = run.title();
    row_without_status(title.strip_prefix("the ").unwrap_or(&title), &progress(run))
}

fn row_without_status(name: &str, state: &str) -> Value {
    json!({
        "ID": name,
        "Name": name,
        "LastGood": "",
        "Size": "",
        "Next": "",
        "Status": state,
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
        "Verdict": status.verdict().word(),
        "RestoreMillis": status.restore_millis,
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
