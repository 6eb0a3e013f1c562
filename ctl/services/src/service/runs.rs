//! `skep service run` and `runs`: the runs of scheduled jobs.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    name_arg::NameArg,
    objects::Stored as _,
    output::{Column, ListOptions, column},
    resolve::resolve,
    session::Session,
    wait::{Messages, Progress},
};
use skep_ctl_operations::{task, wait::WaitOptions};
use skep_docker_json::time;
use skep_input::duration::duration_text;
use skep_objects::service::cron::is_scheduled;
use skep_proto::{
    prost_types::Timestamp,
    skep::{JobRun, JobRunState, ListRunsRequest, StartRunRequest},
    swarmkit::{Service, list_tasks_request::Filters},
};
use tokio::time::Instant;
use tonic::{Code, Status};

const COLUMNS: &[Column] = &[
    column("ID", "RUN"),
    column("Due", "DUE"),
    column("Started", "STARTED"),
    column("Duration", "DURATION"),
    column("State", "STATE"),
    column("ExitCode", "EXIT CODE"),
    column("Error", "ERROR"),
];

/// Start a run of a scheduled job now, and wait for its end; exit code 3 unless it succeeds
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep service run backup")]
pub struct Run {
    #[command(flatten)]
    wait: WaitOptions,
    /// ID, ID prefix or name
    #[arg(add = NameArg::OF_GROUP)]
    service: String,
}

/// List the last runs of a scheduled job
#[derive(Debug, clap::Args)]
pub struct Runs {
    #[command(flatten)]
    options: ListOptions,
    /// ID, ID prefix or name
    #[arg(add = NameArg::OF_GROUP)]
    service: String,
}

impl Run {
    /// Prints the number of the run, and waits until it has ended.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Session { connection, output } = &mut session;
        let service = super::find_service(connection, &self.service).await?;
        let name = service.name();
        let request = connection.request(StartRunRequest { service_id: service.id.clone() });
        let reply = connection.workloads().start_run(request).await;
        let number = reply.map_err(Failure::call(format!("run {name}")))?.into_inner().number;
        output.line(number.to_string())?;
        if self.wait.is_detached() {
            return Ok(());
        }

        let see = format!("see 'skep service runs {name}'");
        let messages = Messages {
            timed_out: format!("run {number} of {name} did not end"),
            hint: format!("it continues, {see}"),
            interrupted: format!("interrupted; run {number} continues, {see}"),
        };

        let mut lost_data = self.wait.lost_data();
        let poll = async || {
            let progress = progress(connection, &service, number).await?;
            if let Progress::Running(line) = &progress
                && lost_data.check([line.as_str()], Instant::now()).is_some()
            {
                return Err(Failure::Paused(line.clone()));
            }
            Ok(progress)
        };
        let run = self.wait.start().until(messages, poll).await?;

        if run.state() != JobRunState::Succeeded {
            let error = if run.error.is_empty() {
                String::new()
            } else {
                format!(": {}", one_line(&run.error))
            };
            let logs = format!("see 'skep service logs --run {number} {name}'");
            return Err(Failure::Rollout(format!(
                "run {number} of {name}: {}{error}; {logs}",
                run.state().word()
            )));
        }
        if !self.wait.is_quiet() {
            eprintln!("run {number} of {name} succeeded");
        }
        Ok(())
    }
}

async fn progress(
    connection: &Connection,
    service: &Service,
    number: u64,
) -> Result<Progress<JobRun>, Failure> {
    let runs = match list(connection, service).await {
        Ok(runs) => runs,
        Err(status) => {
            // A job that has lost its schedule gives the same code as a locked daemon.
            if status.code() == Code::FailedPrecondition
                && !is_scheduled(&resolve::<Service>(connection, &service.id).await?)
            {
                let text = "cannot follow the run: it is not a scheduled job";
                return Err(Failure::Invalid(text.into()));
            }
            return Err(Failure::call("follow the run")(status));
        }
    };
    let run = find(runs, service, number)?;
    Ok(match run.state() {
        JobRunState::Running if run.error.is_empty() => Progress::Running(String::new()),
        JobRunState::Running => {
            Progress::Running(format!("run {number} continues: {}", one_line(&run.error)))
        }
        _ => Progress::Done(run),
    })
}

impl Runs {
    /// Prints a row for each run, the newest first.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let service = super::find_service(&session.connection, &self.service).await?;
        let runs = list(&session.connection, &service).await;
        let mut runs =
            runs.map_err(Failure::call(format!("list the runs of {}", service.name())))?;
        runs.retain(|run| run.number > 0 || !self.options.quiet);
        session.output.list(COLUMNS, &runs.iter().map(row).collect::<Vec<_>>(), &self.options)
    }
}

fn row(run: &JobRun) -> Value {
    let time = |at: Option<Timestamp>| SystemTime::try_from(at?).ok();
    let elapsed = time(run.started_at)
        .zip(time(run.finished_at))
        .and_then(|(start, end)| end.duration_since(start).ok());
    json!({
        "ID": (run.number > 0).then_some(run.number),
        "Due": match (run.due_at, run.last_due_at) {
            (Some(first), Some(last)) => format!("{first} to {last}"),
            (Some(due), None) => due.to_string(),
            (None, _) => "on request".to_owned(),
        },
        "Started": time::ago_or_nothing(run.started_at.as_ref()),
        "Duration": elapsed.map(|elapsed| duration_text(Duration::from_secs(elapsed.as_secs()))),
        "State": run.state().word(),
        "ExitCode": run.exit_code,
        "Error": run.error,
    })
}

/// Fetches the IDs of the tasks of a run. Fails if there are none.
pub async fn task_ids(
    connection: &Connection,
    service: &Service,
    number: u64,
) -> Result<Vec<String>, Failure> {
    let failed = || Failure::call(format!("find run {number} of {}", service.name()));
    let run = find(list(connection, service).await.map_err(failed())?, service, number)?;
    let filters = Filters { service_ids: vec![service.id.clone()], ..Filters::default() };
    let mut tasks = task::list_raw(connection, filters).await.map_err(failed())?;
    tasks.retain(|task| {
        task.job_iteration.is_some_and(|iteration| iteration.index == run.iteration)
    });
    if tasks.is_empty() {
        return Err(Failure::Invalid(format!(
            "run {number} has no tasks; those of the last five runs and of the last failed one are kept"
        )));
    }
    Ok(tasks.into_iter().map(|task| task.id).collect())
}

async fn list(connection: &Connection, service: &Service) -> Result<Vec<JobRun>, Status> {
    let request = connection.request(ListRunsRequest { service_id: service.id.clone() });
    Ok(connection.workloads().list_runs(request).await?.into_inner().runs)
}

fn find(runs: Vec<JobRun>, service: &Service, number: u64) -> Result<JobRun, Failure> {
    runs.into_iter().find(|run| run.number == number && number > 0).ok_or_else(|| {
        let name = service.name();
        Failure::Invalid(format!(
            "run {number} is not in the history of {name}; see 'skep service runs {name}'"
        ))
    })
}
