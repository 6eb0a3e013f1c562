//! Creates the runs that are due, and keeps a status for each schedule. Every 10 s:
//!
//! 1. List the plans: one for each source and each drill, and those of the state, the cleanup and
//!    the check.
//! 2. Advance the statuses of each plan, and create its run in the same transaction if it is due.
//! 3. End the schedules that no longer have a plan.

use std::{collections::BTreeSet, time::Duration};

use prost::Message as _;
use skep_ca::{DateWatch, date_watch::is_from_future};
use skep_cron::Schedule;
use skep_objects::{backups::data_names, quote::bare, task::containers::service, volumes};
use skep_placement::pins;
use skep_proto::{
    skep::{
        BackupFailure, BackupRepository, BackupRun, BackupRuns, BackupStatus, CredentialKind,
        StartBackupRunsRequest, User,
        backup_run::{Kind, Mode},
    },
    swarmkit::Service,
};
use skep_records::{
    ReadError, ReadResult as _, Typed as _,
    backups::{open_runs, repository, status_key, statuses, unscheduled},
    delete, get, get_readable, list_readable, repair, save, select,
};
use skep_store::{Selector, Tables, Tx};
use skep_volumes::{Result, Rights, refuse};
use skep_work::{Activity, Attempts, Failure};
use tokio::time::timeout;
use twox_hash::XxHash3_64;

use crate::{
    Backups, drill, kills,
    repository::{CLEANUP_SCHEDULE_DEFAULT, OFF},
    rights::check_run,
    runs, sources, stored_repository,
};

const INTERVAL: Duration = Duration::from_secs(10);
/// How long after its due time a backup may still stop tasks. The operator has scheduled it for a
/// quiet time, so it must not stop them much later.
const STOP_WINDOW_SECONDS: i64 = 2 * 3600;
/// After a change of its schedule, a backup is not overdue until this long after its next due time.
const CHANGE_DELAY_SECONDS: i64 = 3600;
const FIRST_RETRY_SECONDS: i64 = 5 * 60;
const RETRY_SECONDS_MAX: i64 = 6 * 3600;
/// If saving the state takes longer, changes of the data wait for a multiple of that time.
const SLOW_STATE_SECONDS: i64 = 30;
const SLOW_STATE_FACTOR: i64 = 10;

/// A run, and when it is due.
pub struct Plan {
    pub run: BackupRun,
    /// The schedule of the run. Empty if the run starts only on request.
    pub schedule: String,
}

pub async fn run(backups: &Backups) {
    let mut attempts = Attempts::new(Activity::BackupRuns, "the schedule".to_owned());
    let mut date = DateWatch::new(backups.clock.clone());
    loop {
        let repositories = Selector::any([select::<BackupRepository>(&[""; 0])]);
        let (view, mut changes) = backups.volumes.store.watch(repositories);
        // `doctor` reports an unreadable one.
        let has_repository = repository(&view).unreadable_as_absent().is_some();
        drop(view);
        if !has_repository {
            attempts.succeeded();
            let _ = changes.next().await;
            continue;
        }
        match backups.start_due_runs(date.is_settled()).await {
            Ok(()) => attempts.succeeded(),
            Err(error) => attempts.failed(Failure::new("cannot start backups; retrying", error)),
        };
        let _ = timeout(INTERVAL, changes.next()).await;
    }
}

impl Backups {
    /// Creates the runs that are due. A cleanup waits until the date has settled.
    async fn start_due_runs(&self, is_date_settled: bool) -> Result<()> {
        self.record_managers().await?;
        let store = &self.volumes.store;
        let now = self.now();
        let view = store.view();
        let found = skep_host::spawn_blocking(move || {
            let mut plans = plans(&view)?;
            plans.retain(|plan| !plan.schedule.is_empty());
            let open = open_runs(&view);
            let planned = BTreeSet::from_iter(plans.iter().flat_map(|plan| status_keys(&plan.run)));
            let mut others = statuses(&view);
            others.retain(|status| {
                let stays = status.schedule.is_empty() && is_needed(&view, status);
                !stays && !planned.contains(&status.key())
            });
            plans.retain(|plan| {
                let changes = changes(&view, plan, now);
                let is_due = changes.iter().any(|(_, is_due)| *is_due);
                let waits = is_due && plan.run.kind() == Kind::Cleanup && !is_date_settled;
                !is_being_restored(&open, plan) && !changes.is_empty() && !waits
            });
            Result::Ok((plans, others))
        });
        let (plans, others) = found.await.or_else(|error| refuse(error.to_string()))??;
        let mut written = store.batch(&plans, |tx, plan| apply(tx, plan, false).map(drop)).await;
        written.extend(store.batch(&others, end_schedule).await);
        written.into_iter().try_for_each(|result| Ok(result?))
    }

    /// Starts runs now, whatever their schedules say.
    pub async fn start(
        &self,
        request: &StartBackupRunsRequest,
        rights: Option<&dyn Rights>,
    ) -> Result<BackupRuns> {
        let mut plans = plans(&self.volumes.store.view())?;
        let StartBackupRunsRequest { volumes, read_all, .. } = request;
        let data = BTreeSet::from_iter(plans.iter().flat_map(|plan| plan.run.names()));
        // A volume comes before a service of the same name.
        let is_named = |run: &BackupRun, name: &str| {
            run.concerns(&data_names::normalized(name))
                || run.service_name == name && !data.contains(name)
        };
        plans.retain(|Plan { run, .. }| match (request.kind(), run.kind()) {
            (Kind::Volumes, Kind::Swarm) => volumes.is_empty(),
            (Kind::Volumes, Kind::Volumes) => {
                volumes.is_empty() || volumes.iter().any(|name| is_named(run, name))
            }
            (requested, kind) => requested == kind && kind != Kind::Drill,
        });
        if request.kind() == Kind::Cleanup && plans.is_empty() {
            return refuse(
                "the cleanup is turned off; 'skep backup repository add --replace' with \
                 --cleanup-schedule turns it on",
            );
        }
        let is_planned = |name: &&String| plans.iter().any(|plan| is_named(&plan.run, name));
        if let Some(name) = volumes.iter().find(|name| !is_planned(name)) {
            return refuse(format!(
                "no service backs up volume {}; see 'skep backup status', and give its service the label skep.volume-backup",
                bare(name)
            ));
        }
        plans.iter_mut().for_each(|plan| plan.run.read_all = *read_all);
        self.start_now(plans, rights).await
    }

    /// Starts the backups that have the data of these services, for an automatic update.
    pub async fn start_for(&self, service_ids: &[String]) -> Result<BackupRuns> {
        let view = self.volumes.store.view();
        let services = service_ids.iter().filter_map(|id| view.get_text::<Service>(id));
        // Files that several services share are saved by only one of them.
        let mounted = services.flat_map(|service| volumes::mounts(service.task_spec()));
        let mounted = Vec::from_iter(mounted.map(|mount| mount.source.as_str()));
        let mut sources = sources::all(&view);
        sources.retain(|source| {
            source.users.iter().any(|user| service_ids.contains(&user.service.id))
                || mounted.iter().any(|name| source.run.concerns(name))
        });
        if let Some(source) = sources.iter().find(|it| kills::would_kill_again(&view, &it.run)) {
            return refuse(format!("{} would kill a task again", source.run.title()));
        }
        let plans =
            sources.into_iter().map(|source| Plan { run: source.run, schedule: source.schedule });
        self.start_now(plans.collect(), None).await
    }

    pub(crate) async fn start_now(
        &self,
        plans: Vec<Plan>,
        rights: Option<&dyn Rights>,
    ) -> Result<BackupRuns> {
        let store = &self.volumes.store;
        // A batch is not atomic, and a request that is refused must start nothing.
        plans.iter().try_for_each(|plan| check_run(&store.view(), rights, &plan.run))?;
        let create = |tx: &mut Tx, plan: Plan| -> Result<Option<BackupRun>> {
            check_run(tx, rights, &plan.run)?;
            apply(tx, &plan, true)
        };
        let mut runs = Vec::new();
        for result in store.batch(plans, create).await {
            runs.extend(result?);
        }
        Ok(BackupRuns { runs, ..Default::default() })
    }
}

fn plans(tables: &Tables) -> Result<Vec<Plan>> {
    let settings = stored_repository(tables)?.settings.unwrap_or_default();
    let sources = sources::all(tables);
    let drills = drill::plans(tables, &sources);
    let of_volumes = sources.into_iter().map(|source| (source.run, source.schedule));
    let cleanup = match settings.cleanup_schedule.as_str() {
        OFF => None,
        "" => Some(CLEANUP_SCHEDULE_DEFAULT.to_owned()),
        schedule => Some(schedule.to_owned()),
    };
    let all = of_volumes
        .chain([(runs::of_kind(Kind::Swarm), settings.schedule)])
        .chain(cleanup.map(|schedule| (runs::of_kind(Kind::Cleanup), schedule)))
        .chain([(runs::of_kind(Kind::Check), settings.check_schedule)]);
    Ok(all.map(|(run, schedule)| Plan { run, schedule }).chain(drills).collect())
}

/// Returns the keys of the statuses that record the result of a run.
pub fn status_keys(run: &BackupRun) -> Vec<Vec<String>> {
    match run.kind() {
        Kind::Restore => Vec::new(),
        Kind::Volumes => {
            let volumes = run.volumes.iter().chain(&run.left_out);
            volumes.map(|volume| status_key(Kind::Volumes, &volume.name, volume.slot)).collect()
        }
        Kind::Drill => vec![status_key(Kind::Drill, &run.service_name, run.drill_slot())],
        kind => vec![status_key(kind, "", 0)],
    }
}

fn is_being_restored(open: &[BackupRun], plan: &Plan) -> bool {
    open.iter().any(|other| other.kind() == Kind::Restore && runs::overlap(&plan.run, other))
}

/// Returns the statuses of a plan that have changed or are due, each with whether it is due.
fn changes(tables: &Tables, plan: &Plan, now: i64) -> Vec<(BackupStatus, bool)> {
    let run = &plan.run;
    let mut changes = Vec::new();
    let Ok(schedule) = Schedule::from_text(&plan.schedule) else { return changes };
    let is_held_back = kills::would_kill_again(tables, run);
    for (index, key) in status_keys(run).iter().enumerate() {
        let old = match get::<BackupStatus>(tables, key) {
            Err(ReadError::Newer(_)) => continue,
            Err(error) => Some(replacement(run.kind(), &error)),
            Ok(old) => old,
        };
        let volume = run.volumes.get(index).cloned().unwrap_or_default();
        let mut new = BackupStatus {
            kind: run.kind,
            volume: volume.name,
            slot: volume.slot.max(run.drill_slot()),
            service_name: run.service_name.clone(),
            ..old.clone().unwrap_or_default()
        };
        let is_first_state = old.is_none() && run.kind() == Kind::Swarm;
        let mut is_due = advance(&mut new, plan, &schedule, now) || is_first_state;
        if is_held_back {
            (is_due, new.next_at) = (false, 0);
        } else {
            new.killed_digests.clear();
        }
        if run.kind() == Kind::Swarm && !is_state_being_saved(tables) {
            is_due |= is_state_outdated(tables, &mut new, is_due, now);
        }
        if is_due || old.as_ref() != Some(&new) {
            changes.push((new, is_due));
        }
    }
    changes
}

/// Returns whether a backup of the swarm's state is in progress. It may have read the state
/// already.
fn is_state_being_saved(tables: &Tables) -> bool {
    open_runs(tables).iter().any(|run| run.kind() == Kind::Swarm)
}

/// Returns whether the last saved state lacks something that a restore of it must have, and notes
/// the present digests in its status.
fn is_state_outdated(tables: &Tables, state: &mut BackupStatus, is_due: bool, now: i64) -> bool {
    // A restore of the newest state must not bring back what was revoked.
    let users = users_digest(tables);
    let have_users_changed = std::mem::replace(&mut state.users_digest, users) != users;

    // In a large swarm, some data is always new, and the leader would do nothing but save.
    let duration = runs::data_time(state).map_or(0, |began| state.succeeded_at - began);
    let is_resting =
        duration > SLOW_STATE_SECONDS && now - state.succeeded_at < SLOW_STATE_FACTOR * duration;
    if is_resting && !is_due && !have_users_changed {
        return false;
    }
    let data = data_digest(tables);
    std::mem::replace(&mut state.data_digest, data) != data || have_users_changed
}

/// Hashes which data has backups, and which problems those have. A rebuild knows only the services
/// and the verdicts of the saved state.
fn data_digest(tables: &Tables) -> u64 {
    let hash = |status: BackupStatus| {
        let is_data = status.kind() == Kind::Volumes && status.last.is_some();
        let has_failed = status.kind() == Kind::Volumes && !status.error.is_empty();
        let is_unusable = status.failure() == BackupFailure::Unusable;
        let is_planned = status.kind() == Kind::Volumes && !status.schedule.is_empty();
        let facts = [is_planned, is_data, has_failed, is_unusable, status.is_damaged];
        if !facts.contains(&true) {
            return 0;
        }
        XxHash3_64::oneshot(format!("{:?} {facts:?}", status.key()).as_bytes())
    };
    statuses(tables).into_iter().map(hash).fold(0, u64::wrapping_add)
}

/// Hashes the grants and credentials of all users, apart from sessions. Without users, it is 0.
fn users_digest(tables: &Tables) -> u64 {
    let hash = |mut user: User| {
        user.credentials.retain(|credential| credential.kind() != CredentialKind::Session);
        XxHash3_64::oneshot(&user.encode_to_vec())
    };
    list_readable::<User>(tables, &[]).map(hash).fold(0, u64::wrapping_add)
}

/// Builds the status that replaces a damaged one. The run is retried, and counts as failed until
/// then.
fn replacement(kind: Kind, error: &ReadError) -> BackupStatus {
    let error = format!("the last result is unknown, because {error}");
    BackupStatus { error, failures: 1, is_damaged: kind == Kind::Check, ..Default::default() }
}

/// Brings a status up to the present time, and returns whether a run is due.
fn advance(status: &mut BackupStatus, plan: &Plan, schedule: &Schedule, now: i64) -> bool {
    if status.schedule != plan.schedule || is_from_future(status.handled_at, now) {
        status.overdue_at = overdue_after_change(status, schedule, now);
        status.schedule.clone_from(&plan.schedule);
        status.handled_at = now;
    }
    if is_from_future(status.failed_at, now) {
        status.failed_at = now;
    }
    let first_due = schedule.next(status.handled_at).filter(|due| *due <= now);
    if let Some(first) = first_due {
        status.handled_at = schedule.last(first, now);
    }
    status.next_at = schedule.next(status.handled_at).unwrap_or(0);

    let is_retry = is_retry_due(status, plan.run.mode(), now);
    let is_after_due_time = schedule.next(status.handled_at - 1) == Some(status.handled_at)
        && now - status.handled_at <= STOP_WINDOW_SECONDS;
    (first_due.is_some() || is_retry) && (plan.run.mode() != Mode::Stop || is_after_due_time)
}

fn is_retry_due(status: &BackupStatus, mode: Mode, now: i64) -> bool {
    match status.failure() {
        // Another drill of the same backup would fail too.
        BackupFailure::Unusable => false,
        // The other parts are saved. A retry would stop their tasks again.
        BackupFailure::LeftOut if mode == Mode::Stop => false,
        // The next dump has the same login.
        BackupFailure::Incomplete => false,
        _ => status.failures > 0 && now - status.failed_at >= retry_delay(status.failures),
    }
}

/// Returns when a backup is overdue after its schedule has changed. A new schedule neither makes an
/// old backup fresh, nor makes a fresh one overdue before its next due time.
fn overdue_after_change(status: &BackupStatus, schedule: &Schedule, now: i64) -> i64 {
    let Some(time) = runs::data_time(status) else { return overdue_after(schedule, now) };
    let by_age = overdue_after(schedule, time.min(now));
    if status.overdue_at <= now {
        return by_age;
    }
    by_age.max(schedule.next(now).unwrap_or(0).saturating_add(CHANGE_DELAY_SECONDS))
}

/// Returns the seconds until a failed run is retried: 5, 20, 80 and 320 minutes, then 6 hours.
fn retry_delay(failures: u32) -> i64 {
    (FIRST_RETRY_SECONDS * 4_i64.pow(failures.clamp(1, 8) - 1)).min(RETRY_SECONDS_MAX)
}

/// Returns the second due time after `time`, or 0 if there is none.
pub fn overdue_after(schedule: &Schedule, time: i64) -> i64 {
    schedule.next(time).and_then(|first| schedule.next(first)).unwrap_or(0)
}

/// Stores the statuses of a plan, and returns its run if one is due or requested. A due time is
/// skipped while the last run has not ended.
fn apply(tx: &mut Tx, plan: &Plan, is_requested: bool) -> Result<Option<BackupRun>> {
    stored_repository(tx)?;
    let mut is_due = is_requested;
    let mut run = plan.run.clone();
    for (status, due) in changes(tx, plan, tx.now().seconds) {
        repair(tx, &status)?.apply(tx)?;
        if due && !is_requested && run.mode() == Mode::Stop {
            run.start_before = status.handled_at + STOP_WINDOW_SECONDS;
        }
        is_due |= due;
    }
    if !is_due {
        return Ok(None);
    }
    let mut others = open_runs(tx);
    others.retain(|other| runs::overlap(&run, other));
    if !is_requested && !others.is_empty() {
        return Ok(None);
    }
    if let Some(restore) = others.iter().find(|other| other.kind != run.kind) {
        return runs::busy_with(&run, restore);
    }
    // A run that has started may lack writes from before the request. But the first state belongs
    // to the command that has added the repository.
    let state = get_readable::<BackupStatus>(tx, &status_key(Kind::Swarm, "", 0));
    let is_first_state =
        run.kind() == Kind::Swarm && state.is_some_and(|state| state.last.is_none());
    let is_enough = |other: &BackupRun| {
        (other.started_at == 0 || is_first_state)
            && !other.is_cancelled
            && other.read_all >= run.read_all
            && other.start_before == 0
            && other.drill == run.drill
    };
    match others.into_iter().find(is_enough) {
        None => runs::create(tx, &mut run).map(|()| Some(run)),
        other => Ok(other),
    }
}

/// Whether a status is kept without a schedule. Its last backup says that the volume had data, or
/// which backup a drill has proven.
fn is_needed(tables: &Tables, status: &BackupStatus) -> bool {
    let has_result = status.last.is_some() || status.failure() == BackupFailure::Unusable;
    let is_pinned = |name: &String| pins::is_pinned(tables, name);
    let is_in_use = is_pinned(&status.volume)
        || service(tables, &status.service_name).is_some()
        || status.drilled_volumes.iter().any(is_pinned);
    has_result && is_in_use && !sources::is_of_dump(tables, status)
}

fn end_schedule(tx: &mut Tx, status: &BackupStatus) -> Result<()> {
    match get::<BackupStatus>(tx, &status.key())? {
        Some(status) if is_needed(tx, &status) => Ok(save(tx, &unscheduled(status))?),
        _ => Ok(delete::<BackupStatus>(tx, &status.key())?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3600;

    /// Returns the minutes at which a daily run at 03:00 is due, if the leader checks at `minutes`.
    fn due(mode: Mode, fails: bool, minutes: impl Iterator<Item = i64>) -> Vec<i64> {
        let run = BackupRun { mode: mode.into(), ..Default::default() };
        let plan = Plan { run, schedule: "0 3 * * *".into() };
        let schedule = Schedule::from_text(&plan.schedule).unwrap();
        let mut status = BackupStatus::default();
        let is_due = |minute: &i64| {
            let now = 240 * HOUR + minute * 60;
            let is_due = advance(&mut status, &plan, &schedule, now);
            if is_due && fails {
                status.failed_at = now;
                status.failures += 1;
            }
            is_due
        };
        minutes.filter(is_due).collect()
    }

    #[test]
    fn failed_backups_are_retried_but_stop_tasks_only_near_the_due_time() {
        assert_eq!(due(Mode::Stop, false, 0..2000), [180, 1620]);
        assert_eq!(due(Mode::Stop, true, 0..1600), [180, 185, 205, 285]);
        assert_eq!(due(Mode::Files, true, 0..1000), [180, 185, 205, 285, 605, 965]);
    }

    #[test]
    fn a_missed_backup_is_made_later_unless_it_stops_tasks() {
        assert_eq!(due(Mode::Files, false, [0, 5000, 5001].into_iter()), [5000]);
        assert_eq!(due(Mode::Stop, false, [0, 5000, 5001].into_iter()), [0; 0]);
    }

    #[test]
    fn a_backup_that_failed_at_a_wrong_date_is_retried() {
        let minutes = [0, 900_000].into_iter().chain(0..10);
        assert_eq!(due(Mode::Files, true, minutes), [900_000, 5]);
    }

    #[test]
    fn a_clock_that_was_wrong_neither_repeats_nor_ends_the_schedule() {
        assert_eq!(due(Mode::Files, false, [0, 180, 179, 181].into_iter()), [180]);
        assert_eq!(due(Mode::Files, false, [900_000, 0, 180].into_iter()), [180]);
    }
}
