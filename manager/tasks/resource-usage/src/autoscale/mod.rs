//! The leader's loop that sets the replicas of autoscaled services.
//!
//! It changes only the count: the spec keeps its version, so no task restarts, no revision is made,
//! and an update in progress continues. Each decision is stored with its numbers in the same
//! transaction, which makes it an event.

mod measure;
mod rule;

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt as _, stream};
use skep_ca::Clock;
use skep_input::duration::duration_text;
use skep_objects::{
    service::autoscale::{AutoscalePolicy, keep_replicas, replicas},
    settings::ServiceSettings,
};
use skep_orchestrator::MetricQuery;
use skep_proto::{
    skep::ScaleDecision,
    swarmkit::{ReplicatedService, Service, service_spec::Mode},
};
use skep_records::{RecordError, autoscaling};
use skep_store::{Store, Tx};
use skep_work::Activity;
use tokio::time::{Instant, sleep};

use self::{
    measure::{Measured, Meter, Recommendation},
    rule::Stabilizer,
};
use crate::Reports;

const INTERVAL: Duration = Duration::from_secs(15);
/// Rounds without data until that is recorded. A service that has just started has none for a
/// while.
const ROUNDS_UNTIL_HOLD: u32 = 5;
/// The most queries that run concurrently.
const QUERIES_MAX: usize = 16;
/// The most decisions that are kept for a service.
const DECISIONS_MAX: usize = 10;

/// The autoscaling state that this leader keeps in memory for a service.
struct Memory {
    stabilizer: Stabilizer,
    rounds_without_data: u32,
}

/// A service with autoscaling that is not stopped, as a round has seen it.
struct Scaled<'s> {
    service: &'s Service,
    policy: AutoscalePolicy,
    current: u64,
}

/// The outcome of a round for one service, which is to be stored.
struct Change<'s> {
    seen: Scaled<'s>,
    decision: Option<Recommendation>,
    hold: String,
}

/// Scales services while this manager leads. Never returns; safe to drop.
pub async fn run(store: Store, reports: Reports, queries: MetricQuery, clock: Clock) {
    let mut memories: BTreeMap<String, Memory> = BTreeMap::new();
    loop {
        sleep(INTERVAL).await;
        let view = store.view();
        let services: Vec<Scaled<'_>> =
            view.all::<Service>().filter_map(|service| Scaled::of(service)).collect();
        let mut previous = std::mem::take(&mut memories);
        if services.is_empty() {
            continue;
        }

        // Measure all services.
        let samples = if services.iter().any(|scaled| scaled.policy.nano_cpus.is_some()) {
            reports.current_samples().await
        } else {
            reports.samples()
        };
        let meter = Meter { tables: &view, samples: &samples, queries: &queries, now: clock.now() };
        let measuring: Vec<_> = services
            .iter()
            .map(|seen| meter.measure(seen.service, &seen.policy, seen.current))
            .collect();
        let results: Vec<Measured> = stream::iter(measuring).buffered(QUERIES_MAX).collect().await;

        // Decide. Services that are no longer autoscaled lose their memory here.
        let mut changes = Vec::new();
        for (seen, measured) in services.into_iter().zip(results) {
            let id = &seen.service.id;
            let first = || Memory {
                stabilizer: Stabilizer::new(Instant::now(), seen.current),
                rounds_without_data: 0,
            };
            let memory =
                memories.entry(id.clone()).or_insert(previous.remove(id).unwrap_or_else(first));
            match autoscaling::get(&view, id) {
                Ok(record) => changes.extend(memory.decide(seen, measured, record.hold)),
                Err(error) => {
                    tracing::warn!(failing = Activity::Autoscaler.id(), %error, "replicas are held")
                }
            }
        }

        if let Some(error) =
            store.batch_of_any_size(&changes, apply).await.into_iter().find_map(Result::err)
        {
            tracing::warn!(failing = Activity::Autoscaler.id(), %error, "storing a decision failed; retrying");
        }
    }
}

impl<'s> Scaled<'s> {
    fn of(service: &'s Service) -> Option<Scaled<'s>> {
        let spec = service.spec.as_ref()?;
        Some(Scaled {
            service,
            policy: ServiceSettings::of(spec).autoscale_policy().ok()??,
            current: replicas(spec).filter(|count| *count > 0)?,
        })
    }
}

impl Memory {
    fn decide<'s>(
        &mut self,
        seen: Scaled<'s>,
        measured: Measured,
        stored_hold: String,
    ) -> Option<Change<'s>> {
        let Scaled { policy, current, .. } = &seen;
        self.rounds_without_data =
            if measured.is_ok() { 0 } else { self.rounds_without_data.saturating_add(1) };
        let (needed, reason, hold) = match measured {
            Ok(Recommendation { replicas, reason }) => (replicas, reason, String::new()),
            // The reason is stored only once, so that varying error texts cause no writes.
            Err(why) if self.rounds_without_data == ROUNDS_UNTIL_HOLD => {
                (*current, why.to_string(), why.to_string())
            }
            Err(why) => (*current, why.to_string(), stored_hold.clone()),
        };
        let next = policy.limit(self.stabilizer.next(
            Instant::now(),
            policy.down_after,
            *current,
            policy.limit(needed.max(1)),
        ));
        let reason = match next {
            _ if policy.limit(*current) != *current => {
                format!("its limits are {} and {} replicas", policy.min, policy.max)
            }
            next if next < *current => format!(
                "{reason}; {next} would have been enough for {}",
                duration_text(policy.down_after)
            ),
            _ => reason,
        };
        let decision = (next != *current).then_some(Recommendation { replicas: next, reason });
        (decision.is_some() || hold != stored_hold).then_some(Change { seen, decision, hold })
    }
}

fn apply(tx: &mut Tx, Change { seen, decision, hold }: &Change<'_>) -> Result<(), RecordError> {
    let is_as_seen =
        |now: Scaled<'_>| (now.policy, now.current) == (seen.policy.clone(), seen.current);
    let stored = tx
        .get_text::<Service>(&seen.service.id)
        .filter(|stored| Scaled::of(stored).is_some_and(is_as_seen));
    let Some(mut service) = stored.map(|stored| Service::clone(stored)) else { return Ok(()) };
    let mut record = autoscaling::get(tx, &service.id)?;
    record.hold.clone_from(hold);
    if let Some(Recommendation { replicas, reason }) = decision.clone() {
        service.spec.get_or_insert_default().mode =
            Some(Mode::Replicated(ReplicatedService { replicas }));
        // An automatic rollback keeps the count too.
        service
            .previous_spec
            .iter_mut()
            .for_each(|previous| keep_replicas(previous, Some(replicas)));
        tx.update(service)?;
        record.decisions.push(ScaleDecision {
            time: Some(tx.now()),
            from: seen.current,
            to: replicas,
            reason,
        });
        record.decisions.drain(..record.decisions.len().saturating_sub(DECISIONS_MAX));
    }
    skep_records::save(tx, &record)
}

#[cfg(test)]
mod tests {
    use skep_objects::labels::{AUTOSCALE_CPU, AUTOSCALE_MAX};
    use skep_proto::{
        skep::Autoscaling,
        swarmkit::{Annotations, ServiceSpec},
    };
    use skep_records::testing::{Flaw, store_unreadable};
    use skep_store::solo::lead_alone;

    use super::*;

    #[tokio::test]
    async fn a_decision_that_cannot_be_recorded_does_not_scale() {
        for flaw in Flaw::ALL {
            let store = Store::system();
            let _leader = lead_alone(&store);
            let labels = [AUTOSCALE_MAX, AUTOSCALE_CPU].map(|key| (key.into(), "5".into())).into();
            let spec = ServiceSpec {
                annotations: Some(Annotations { labels, ..Default::default() }),
                mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
                ..Default::default()
            };
            let service = Service { id: "web".into(), spec: Some(spec), ..Default::default() };
            let service = store.update(|tx| tx.create(service)).await.unwrap();
            let record = Autoscaling { service_id: "web".into(), ..Default::default() };
            store.update(|tx| store_unreadable(tx, &record, flaw)).await.unwrap();
            let change = Change {
                seen: Scaled::of(&service).unwrap(),
                decision: Some(Recommendation { replicas: 3, reason: String::new() }),
                hold: String::new(),
            };
            assert!(store.update(|tx| apply(tx, &change)).await.is_err());
            assert_eq!(store.view().get_text::<Service>("web"), Some(&service));
        }
    }
}
