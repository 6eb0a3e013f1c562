//! The loop that follows updates with canaries or a progress deadline. It costs nothing while there
//! are none.

use std::{collections::BTreeMap, pin::Pin, sync::Arc, time::Duration};

use skep_objects::{
    cluster::{self, PROMETHEUS_URL_LABEL},
    service::canary::Gate,
    settings::ServiceSettings,
};
use skep_proto::{
    canary::step_message,
    ids::ServiceId,
    swarmkit::{Service, update_status::UpdateState},
};
use skep_records::{ReadResult as _, RecordError};
use skep_store::{Commit, Event, Kind, Lagged, Selector, Store, Tables, Tx, UpdateError, Watcher};
use skep_work::Activity;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::{
    UpdatePlan, config,
    judge::{DueQuery, Judge, Verdict},
    report,
};
use crate::canary::{self, CanaryUpdate};

/// The interval at which updates are judged.
const PASS_INTERVAL: Duration = Duration::from_millis(500);

/// A pass is followed by a pause of at least this many times its duration.
const REST_FACTOR: u32 = 9;

/// Why a Prometheus query has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// The cluster has no URL of a Prometheus.
    #[error("set 'skep swarm update --prometheus-url'")]
    NoPrometheus,
    /// The request has failed, or its response is invalid.
    #[error("{0}")]
    Failed(String),
}

/// The values of all series, or why there are none.
pub(super) type QueryResult = Result<Vec<f64>, QueryError>;

/// A finished query of a canary step.
struct Evaluated {
    service: ServiceId,
    gate: Gate,
    healthy_since: Instant,
    result: QueryResult,
}

/// A verdict, and the service as it was judged.
struct Judged {
    service: Arc<Service>,
    verdict: Verdict,
}

/// Evaluates a query, the second argument, at the Prometheus with this URL. The future must have a
/// timeout.
pub type MetricQuery =
    Arc<dyn Fn(String, String) -> Pin<Box<dyn Future<Output = QueryResult> + Send>> + Send + Sync>;

/// Supervises updates while this manager leads. Never returns; safe to drop.
pub async fn supervise_updates(store: Store, query: MetricQuery) {
    loop {
        let Lagged = Supervisor::new(store.clone(), query.clone()).work().await;
    }
}

pub(crate) struct Supervisor {
    store: Store,
    watcher: Watcher,
    query: MetricQuery,
    updates: BTreeMap<ServiceId, Judge>,
    queries: JoinSet<Evaluated>,
}

impl Supervisor {
    pub(crate) fn new(store: Store, query: MetricQuery) -> Supervisor {
        let (view, watcher) = store.watch(Selector::kinds(&[Kind::Service]));
        let services = view.all::<Service>().filter(|service| is_supervised(service));
        let updates = services
            .filter_map(|service| Some((service.id.parse().ok()?, Judge::default())))
            .collect();
        Supervisor { store, watcher, query, updates, queries: JoinSet::new() }
    }

    async fn work(mut self) -> Lagged {
        let mut next_pass = Instant::now();
        loop {
            tokio::select! {
                commit = self.watcher.next() => match commit {
                    Ok(commit) => self.observe(&commit),
                    Err(lagged) => return lagged,
                },
                () = sleep_until(next_pass), if !self.updates.is_empty() => {
                    let started = Instant::now();
                    let busy = self.pass(started).await;
                    next_pass = started + PASS_INTERVAL.max(busy * REST_FACTOR);
                }
            }
        }
    }

    fn observe(&mut self, commit: &Commit) {
        for event in &commit.events {
            let Event::Service(change) = event else { continue };
            if change.new.as_deref().is_some_and(is_supervised) {
                self.updates.entry(ServiceId(change.id)).or_default();
            } else {
                self.updates.remove(&ServiceId(change.id));
            }
        }
    }

    /// Judges each update and writes the verdicts. Returns the time that judging took.
    pub(crate) async fn pass(&mut self, now: Instant) -> Duration {
        while let Ok(Some(commit)) = self.watcher.try_next() {
            self.observe(&commit);
        }
        while let Some(Ok(Evaluated { service, gate, healthy_since, result })) =
            self.queries.try_join_next()
        {
            if let Some(judge) = self.updates.get_mut(&service) {
                judge.take_result(&gate, healthy_since, result, now);
            }
        }
        let started = Instant::now();
        let verdicts = self.judge_all(&self.store.view(), now);
        let busy = started.elapsed();
        // The next pass repeats what was refused.
        for result in self
            .store
            .batch_of_any_size(&verdicts, |tx, Judged { service, verdict }| {
                apply(tx, service, verdict)
            })
            .await
        {
            if let Err(
                error @ (UpdateError::Aborted(_)
                | UpdateError::Refused(skep_store::Refusal::TooLarge)),
            ) = result
            {
                tracing::error!(failing = Activity::Orchestration.id(), %error, "writing the state of an update failed; retrying");
            }
        }
        busy
    }

    fn judge_all(&mut self, tables: &Tables, now: Instant) -> Vec<Judged> {
        let url =
            cluster::get(tables).and_then(|cluster| cluster::label(cluster, PROMETHEUS_URL_LABEL));
        let mut verdicts = Vec::new();
        for (&id, judge) in &mut self.updates {
            let Some(service) = tables.get::<Service>(&id).filter(|service| is_supervised(service))
            else {
                continue;
            };
            verdicts.extend(
                judge
                    .judge(tables, service, now)
                    .map(|verdict| Judged { service: service.clone(), verdict }),
            );

            // Start the Prometheus query of the update's gate, if one is due.
            let Some(gate) = CanaryUpdate::of(tables, service)
                .unreadable_as_absent()
                .and_then(|canary| canary.policy.gate)
            else {
                continue;
            };
            let Some(DueQuery { query, healthy_since }) = judge.due_query(&gate, now) else {
                continue;
            };
            match url.filter(|url| !url.is_empty()) {
                Some(url) => {
                    let result = (self.query)(url.to_owned(), query);
                    self.queries.spawn(async move {
                        Evaluated { service: id, gate, healthy_since, result: result.await }
                    });
                }
                None => judge.take_result(&gate, healthy_since, Err(QueryError::NoPrometheus), now),
            }
        }
        verdicts
    }
}

fn is_supervised(service: &Service) -> bool {
    let has_deadline = || ServiceSettings::of_service(service).update_deadline().is_some();
    step_message(service).is_some()
        || config::state(service) == UpdateState::Updating && has_deadline()
}

/// Carries a verdict out, unless the service has changed since it was judged.
fn apply(tx: &mut Tx, judged: &Service, verdict: &Verdict) -> Result<(), RecordError> {
    if tx.get_text::<Service>(&judged.id).is_none_or(|stored| stored.meta != judged.meta) {
        return Ok(());
    }
    let (detail, is_holding, is_ready) = match verdict {
        Verdict::Promote => return canary::promote(tx, judged),
        Verdict::Abort(why) => return canary::abort_with_stack(tx, judged, why),
        Verdict::Fail(why) => {
            return report::fail(tx, judged.clone(), UpdatePlan::of(judged).action, why);
        }
        Verdict::Starting(detail) => (detail, false, false),
        Verdict::Holding { detail, is_ready } => (detail, true, *is_ready),
    };
    let Some(mut canary) = CanaryUpdate::of(tx, judged)? else { return Ok(()) };
    let message = canary.message(detail);
    if step_message(judged) == Some(&message) && canary.record.is_holding == is_holding {
        return Ok(());
    }
    (canary.record.is_holding, canary.record.is_ready) = (is_holding, is_ready);
    // Clients wait through a step that is promoted automatically. One without tasks never is.
    let is_automatic = canary.policy.promote_after.is_some() && canary.limit(tx, judged) > 0;
    let waits = is_holding && !is_automatic;
    canary.store(
        tx,
        judged.clone(),
        if waits { UpdateState::Paused } else { UpdateState::Updating },
        message,
    )
}
