//! The leader's loop. It sleeps until the next due time, and looks at a job only then, when it
//! changes, and while it runs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use skep_ca::{Clock, DateWatch};
use skep_objects::{
    cluster::{SWARM_CRONJOB_LABEL, is_on},
    labels,
    service::cron::CRONJOB_ENABLE,
};
use skep_proto::{
    ids::ServiceId,
    swarmkit::{Cluster, Service},
};
use skep_records::RecordError;
use skep_store::{
    BATCH_CHANGES_MAX, Commit, Event, Kind, Refusal, Selector, Store, Tables, UpdateError,
};
use skep_work::Activity;
use tokio::time::{Instant, sleep_until};

use crate::runs::{Next, step};

/// Time between two looks at a job that is running, or whose write was refused.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Starts runs while this manager leads. Never returns; safe to drop: the next leader continues
/// from the store.
pub async fn run(store: Store, clock: Clock) {
    let mut date = DateWatch::new(clock.clone());
    loop {
        let (view, mut watcher) = store.watch(Selector::kinds(&[Kind::Service, Kind::Cluster]));
        let mut timer = Timer::of(&view);
        drop(view);
        let mut next_poll = Instant::now();
        loop {
            timer.step_changed(&store).await;
            let due = async {
                match timer.by_time.first().and_then(|(due, _)| system_time(*due)) {
                    Some(due) => clock.sleep_until(due).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                commit = watcher.next() => {
                    // Start over if the watcher has fallen behind, or the swarm's setting has
                    // changed.
                    if !commit.is_ok_and(|commit| timer.observe(&commit)) {
                        break;
                    }
                }
                // The due times may come from the wrong date.
                () = date.jumped(), if !timer.due.is_empty() => break,
                () = due => timer.take_due(clock.now()),
                () = sleep_until(next_poll), if !timer.polled.is_empty() => {
                    timer.changed.append(&mut timer.polled);
                    next_poll = Instant::now() + POLL_INTERVAL;
                }
            }
        }
    }
}

/// The time of each job's next check.
#[derive(Default)]
struct Timer {
    /// The jobs to check at once, because they have changed, are due, or their poll has come.
    changed: BTreeSet<ServiceId>,
    /// The jobs to check again at the next poll: those that are running, and those whose last check
    /// failed.
    polled: BTreeSet<ServiceId>,
    due: BTreeMap<ServiceId, i64>,
    /// The entries of `due`, ordered by time.
    by_time: BTreeSet<(i64, ServiceId)>,
}

impl Timer {
    fn of(tables: &Tables) -> Timer {
        let jobs = tables.all::<Service>().filter(|service| may_have_schedule(service));
        Timer {
            changed: jobs.filter_map(|service| service.id.parse().ok()).collect(),
            ..Timer::default()
        }
    }

    /// Notes the jobs that have changed. Returns false if all services have to be read again.
    fn observe(&mut self, commit: &Commit) -> bool {
        let obeys = |cluster: &Option<Arc<Cluster>>| is_on(cluster.as_deref(), SWARM_CRONJOB_LABEL);
        for event in &commit.events {
            match event {
                Event::Cluster(change) if obeys(&change.old) != obeys(&change.new) => return false,
                Event::Service(change)
                    if change
                        .old
                        .iter()
                        .chain(&change.new)
                        .any(|service| may_have_schedule(service)) =>
                {
                    self.changed.insert(ServiceId(change.id));
                }
                _ => {}
            }
        }
        true
    }

    fn take_due(&mut self, now: SystemTime) {
        let due = self
            .by_time
            .iter()
            .take_while(|(due, _)| system_time(*due).is_some_and(|due| due <= now));
        self.changed.extend(due.map(|(_, id)| *id));
    }

    async fn step_changed(&mut self, store: &Store) {
        let changed: Vec<ServiceId> = std::mem::take(&mut self.changed).into_iter().collect();
        // A batch that writes nothing is one transaction, for which all writers wait.
        for jobs in changed.chunks(BATCH_CHANGES_MAX) {
            for (id, result) in
                jobs.iter().zip(store.batch_of_any_size(jobs, |tx, id| step(tx, *id)).await)
            {
                // Another attempt cannot read the record either.
                if let Err(UpdateError::Aborted(RecordError::Unreadable(error))) = &result {
                    tracing::error!(failing = Activity::ScheduledJobs.id(), service = %id, %error, "job is held");
                    self.set(*id, Next::Never);
                    continue;
                }
                if let Err(
                    error @ (UpdateError::Aborted(_) | UpdateError::Refused(Refusal::TooLarge)),
                ) = &result
                {
                    tracing::error!(failing = Activity::ScheduledJobs.id(), service = %id, %error, "starting a run failed; retrying");
                }
                self.set(*id, result.unwrap_or(Next::Running));
            }
            tokio::task::yield_now().await;
        }
    }

    fn set(&mut self, id: ServiceId, next: Next) {
        if let Some(due) = self.due.remove(&id) {
            self.by_time.remove(&(due, id));
        }
        self.polled.remove(&id);
        match next {
            Next::Never => {}
            Next::Running => {
                self.polled.insert(id);
            }
            Next::At(due) => {
                self.due.insert(id, due);
                self.by_time.insert((due, id));
            }
        }
    }
}

fn may_have_schedule(service: &Service) -> bool {
    labels::has(service, labels::CRON) || labels::has(service, CRONJOB_ENABLE)
}

fn system_time(seconds: i64) -> Option<SystemTime> {
    UNIX_EPOCH.checked_add(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}
