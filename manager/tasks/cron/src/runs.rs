//! The transactions of a scheduled job: they end its run, handle its due times, and keep its
//! history.

use std::sync::Arc;

use skep_ca::date_watch::is_from_future;
use skep_objects::{
    service::cron::{as_job, set_cronjob_status},
    settings::Overlap,
    task::{is_on_lost_node, is_on_worker, is_wanted},
};
use skep_orchestrator::{RunResult, run_result};
use skep_proto::{
    ids::ServiceId,
    prost_types::Timestamp,
    skep::{JobRun, JobRunState, JobSchedule},
    swarmkit::{JobStatus, Service, Task, Version, task_status::RuntimeStatus},
};
use skep_records::{
    ReadError, RecordError,
    job_schedule::{self, iteration, last_failure},
};
use skep_store::{By, Tables, Tx};

use crate::policy::Policy;

/// Entries in the history of a job.
const RUNS_MAX: usize = 20;

/// The maximum length of a stored error. Errors come from workers, and can be long.
const ERROR_CHARS_MAX: usize = 300;

/// How far in the future the last handled due time may be. A later one comes from a wrong clock,
/// and must not silence the job. After a smaller correction, the job waits so that no due time runs
/// twice.
const FUTURE_SECONDS_MAX: i64 = 24 * 60 * 60;

/// The time of a job's next check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// The job needs no check until it changes.
    Never,
    /// Check the job at this due time, in Unix seconds.
    At(i64),
    /// Soon, because it is running.
    Running,
}

/// Why no run was started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The service has no valid schedule.
    #[error(
        "it is not a scheduled job; to run a job without a schedule again, use 'skep service update --force'"
    )]
    NotScheduled,
    /// Runs must not overlap.
    #[error(
        "it is still running; wait for the run to end, or set the label skep.cron.overlap=replace"
    )]
    Running,
    /// The job's record cannot be read or written.
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// A scheduled job in a transaction.
struct Job {
    service: Service,
    policy: Policy,
    record: JobSchedule,
    now: Timestamp,
}

/// Brings a job up to date.
pub(crate) fn step(tx: &mut Tx, id: ServiceId) -> Result<Next, RecordError> {
    let Some(stored) = tx.get::<Service>(&id) else { return Ok(Next::Never) };
    let mut service = Service::clone(stored);
    set_cronjob_status(tx, &mut service);
    let Some(policy) = Policy::of(&service) else {
        // A later schedule must not make up the due times in between.
        skep_records::delete_damaged::<JobSchedule>(tx, &[&service.id])?;
        skep_records::delete::<JobSchedule>(tx, &[&service.id])?;
        return store_service(tx, service).map(|()| Next::Never);
    };
    let mut job = Job::load(tx, service, policy)?;
    let due = job.handle_due_times(tx);
    let next = if job.running().is_some() { Next::Running } else { due };
    job.store(tx).map(|()| next)
}

/// Starts a run now, also of a suspended job. Returns its number.
pub fn start_now(tx: &mut Tx, service: &Service) -> Result<u64, StartError> {
    let policy = Policy::of(service).ok_or(StartError::NotScheduled)?;
    let mut job = Job::load(tx, service.clone(), policy).map_err(RecordError::from)?;
    if job.is_busy(tx) && job.policy.overlap != Overlap::Replace {
        return Err(StartError::Running);
    }
    job.start(None);
    let number = job.record.started;
    job.store(tx)?;
    Ok(number)
}

fn store_service(tx: &mut Tx, service: Service) -> Result<(), RecordError> {
    if tx
        .get_text::<Service>(&service.id)
        .is_some_and(|stored| stored.job_status != service.job_status)
    {
        tx.update(service)?;
    }
    Ok(())
}

fn at(seconds: i64) -> Option<Timestamp> {
    Some(Timestamp { seconds, nanos: 0 })
}

impl Job {
    /// Loads a job's record, and adds the result of its current run if that has ended.
    fn load(tx: &Tx, service: Service, policy: Policy) -> Result<Job, ReadError> {
        let record = job_schedule::get(tx, &service.id)?;
        let record = JobSchedule { service_id: service.id.clone(), ..record };
        let mut job = Job { service, policy, record, now: tx.now() };
        job.follow_schedule();
        job.adopt_run();
        job.end_run(tx);
        Ok(job)
    }

    fn store(mut self, tx: &mut Tx) -> Result<(), RecordError> {
        while self.record.runs.len() > RUNS_MAX {
            let kept = last_failure(&self.record).map(|run| run.number);
            let is_dropped =
                |run: &JobRun| run.state() != JobRunState::Running && Some(run.number) != kept;
            let oldest = self.record.runs.iter().position(is_dropped).unwrap_or(0);
            self.record.runs.remove(oldest);
        }
        if job_schedule::get(tx, &self.service.id)? != self.record {
            skep_records::save(tx, &self.record)?;
        }
        store_service(tx, self.service)
    }

    fn handled_until(&self) -> i64 {
        self.record.handled_until.unwrap_or_default().seconds
    }

    /// Updates the record after a change of the schedule. A new or resumed schedule applies from
    /// the time at which the service changed.
    fn follow_schedule(&mut self) {
        let schedule =
            if self.policy.is_suspended { String::new() } else { self.policy.schedule.to_string() };
        if self.record.schedule != schedule {
            let changed =
                self.service.meta.and_then(|meta| meta.updated_at).unwrap_or(self.now).seconds;
            // swarm-cronjob has handled the due times before the swarm began to obey its labels.
            let is_new_cronjob = self.record.handled_until.is_none()
                && !skep_objects::service::is_job(&self.service);
            let since = if is_new_cronjob { self.now.seconds } else { changed };
            (self.record.schedule, self.record.handled_until) =
                (schedule, at(since.max(self.handled_until())));
        }
        if self.handled_until() > self.now.seconds.saturating_add(FUTURE_SECONDS_MAX) {
            self.record.handled_until = at(self.now.seconds);
        }
    }

    fn running(&mut self) -> Option<&mut JobRun> {
        self.record.runs.iter_mut().rfind(|run| run.state() == JobRunState::Running)
    }

    /// Records an iteration that began before the schedule, or under a leader that does not know
    /// schedules.
    fn adopt_run(&mut self) {
        let Some(started_at) = self.service.job_status.and_then(|status| status.last_execution)
        else {
            return;
        };
        let current = iteration(&self.service);
        if self.record.closed_iteration != Some(current)
            && self.running().is_none_or(|run| run.iteration != current)
        {
            self.add_run(None, started_at);
        }
    }

    /// Adds the current iteration to the history.
    fn add_run(&mut self, due_at: Option<Timestamp>, started_at: Timestamp) {
        self.finish(JobRunState::Replaced);
        self.record.started += 1;
        let (number, iteration) = (self.record.started, iteration(&self.service));
        self.record.runs.push(JobRun {
            number,
            iteration,
            due_at,
            started_at: Some(started_at),
            ..JobRun::default()
        });
    }

    fn finish(&mut self, state: JobRunState) -> Option<&mut JobRun> {
        let now = self.now;
        let run = self.running()?;
        run.set_state(state);
        run.finished_at = Some(now);
        Some(run)
    }

    /// Ends the run if its tasks have ended, or its time is over.
    fn end_run(&mut self, tables: &Tables) {
        let now = self.now;
        let Some(run) = self.running() else { return };
        // Otherwise its timeout would not end a run that hangs.
        if run.started_at.is_some_and(|at| is_from_future(at.seconds, now.seconds)) {
            run.started_at = Some(now);
        }
        let started_at = run.started_at.unwrap_or_default();
        let is_over = |timeout: std::time::Duration| {
            let nanos =
                |time: Timestamp| i128::from(time.seconds) * 1_000_000_000 + i128::from(time.nanos);
            u128::try_from(nanos(self.now) - nanos(started_at))
                .is_ok_and(|elapsed| elapsed >= timeout.as_nanos())
        };
        match run_result(tables, &as_job(&Arc::new(self.service.clone()))) {
            Some(RunResult::Succeeded) => {
                self.record.last_success_at = Some(self.now);
                self.finish(JobRunState::Succeeded)
                    .into_iter()
                    .for_each(|run| run.exit_code = Some(0));
            }
            Some(RunResult::Failed(task)) => {
                if let (Some(run), Some(status)) = (self.finish(JobRunState::Failed), &task.status)
                {
                    let code = status
                        .runtime_status
                        .as_ref()
                        .map(|RuntimeStatus::Container(container)| container.exit_code);
                    // A container that never ran has none.
                    run.exit_code = code.filter(|code| *code > 0);
                    run.error = status.err.chars().take(ERROR_CHARS_MAX).collect();
                }
            }
            None if self.policy.timeout.is_some_and(is_over) => {
                self.finish(JobRunState::TimedOut);
                // The orchestrator stops the tasks of earlier iterations.
                self.next_iteration(started_at);
            }
            None => return,
        }
        self.record.closed_iteration = Some(iteration(&self.service));
    }

    fn next_iteration(&mut self, last_execution: Timestamp) {
        let index = iteration(&self.service).saturating_add(1);
        self.service.job_status = Some(JobStatus {
            job_iteration: Some(Version { index }),
            last_execution: Some(last_execution),
        });
    }

    fn start(&mut self, due_at: Option<Timestamp>) {
        self.next_iteration(self.now);
        self.add_run(due_at, self.now);
    }

    /// Whether a run has not ended, also one that swarm-cronjob has started.
    fn is_busy(&mut self, tables: &Tables) -> bool {
        let mut tasks =
            self.service.id.parse().into_iter().flat_map(|id| tables.find::<Task>(By::Service(id)));
        self.running().is_some()
            || tasks.any(|task| {
                task.job_iteration.is_none()
                    && is_wanted(task)
                    && is_on_worker(task)
                    && !is_on_lost_node(tables, task)
            })
    }

    /// Starts a run for the last due time that has come. Earlier ones are missed.
    fn handle_due_times(&mut self, tables: &Tables) -> Next {
        let Policy { overlap, max_lateness, is_suspended, .. } = self.policy;
        let next =
            |job: &Job| job.policy.schedule.next(job.handled_until()).filter(|_| !is_suspended);
        let Some(first) = next(self) else { return Next::Never };
        if first > self.now.seconds {
            return Next::At(first);
        }

        let is_busy = self.is_busy(tables);
        if is_busy && overlap == Overlap::Queue {
            return Next::Running;
        }

        // Only the latest due time can start a run. The others are recorded as not started.
        let last = self.policy.schedule.last(first, self.now.seconds);
        self.record.handled_until = at(last);
        if self.now.seconds.abs_diff(last) > max_lateness.as_secs() {
            self.add_unstarted(JobRunState::Missed, first, last);
        } else if is_busy && overlap == Overlap::Skip {
            self.add_unstarted(JobRunState::Skipped, first, last);
        } else {
            if first < last {
                self.add_unstarted(
                    JobRunState::Missed,
                    first,
                    self.policy.schedule.last(first, last - 1),
                );
            }
            self.start(at(last));
        }

        next(self).map_or(Next::Never, Next::At)
    }

    /// Records due times that start no run. Consecutive ones share an entry.
    fn add_unstarted(&mut self, state: JobRunState, first: i64, last: i64) {
        match self.record.runs.last_mut().filter(|run| run.state() == state) {
            Some(run) => run.last_due_at = at(last),
            None => {
                let last_due_at = at(last).filter(|_| last > first);
                self.record.runs.push(JobRun {
                    state: state.into(),
                    due_at: at(first),
                    last_due_at,
                    ..JobRun::default()
                });
            }
        }
    }
}
