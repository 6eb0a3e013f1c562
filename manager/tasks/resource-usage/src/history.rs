//! The recent usage of each service and node, for plots.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use skep_ca::Clock;
use skep_objects::task::containers::is_running;
use skep_proto::{
    prost_types::Timestamp,
    skep::{ResourceUsage, UsagePoint},
    swarmkit::{Node, Task},
};
use skep_store::{Store, Tables};

use crate::{Reports, Samples};

const INTERVAL: Duration = Duration::from_secs(10);
/// The number of points kept in a history, which covers one hour.
const POINTS_MAX: usize = 360;
/// The points of all series, 16 MiB. With more than 1,400 services and nodes, each has less than an
/// hour.
const ALL_POINTS_MAX: usize = 1 << 19;

/// Seconds since 1970, and the values. A plot needs no more precision.
type Point = (i64, [f32; 6]);

/// The series of one manager, by the ID of the service or node. Cheap to clone.
#[derive(Clone, Default)]
pub struct History(Arc<Mutex<HashMap<String, VecDeque<Point>>>>);

impl History {
    /// Adds a point to each series at each interval. Never returns; safe to drop.
    pub async fn record(self, store: Store, reports: Reports, clock: Clock) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let (history, samples, now) =
                (self.clone(), reports.samples(), Timestamp::from(clock.now()).seconds);
            if samples.is_empty() {
                history.add(now, HashMap::new());
                continue;
            }
            // Summing reads every task, so it runs on a blocking thread. If it fails, the history
            // lacks one point.
            let view = store.view();
            let _ =
                skep_host::spawn_blocking(move || history.add(now, sums(&view, &samples))).await;
        }
    }

    /// Returns the usage history of a service or node, oldest point first.
    pub fn of(&self, id: &str) -> Vec<UsagePoint> {
        let point = |(seconds, values): &Point| UsagePoint {
            time: Some(Timestamp { seconds: *seconds, nanos: 0 }),
            usage: Some(values.map(|value| value as u64).into()),
        };
        self.0.lock().get(id).into_iter().flatten().map(point).collect()
    }

    fn add(&self, now: i64, sums: HashMap<&str, ResourceUsage>) {
        let mut series = self.0.lock();
        for (id, sum) in sums {
            series
                .entry(id.to_owned())
                .or_default()
                .push_back((now, sum.values().map(|value| value as f32)));
        }
        let length = POINTS_MAX.min(ALL_POINTS_MAX / series.len().max(1)).max(1);
        let oldest = now - (INTERVAL.as_secs() * length as u64) as i64;
        series.retain(|_, points| {
            while points.len() > length || points.front().is_some_and(|(time, _)| *time < oldest) {
                points.pop_front();
            }
            points.shrink_to(length + 1);
            !points.is_empty()
        });
    }
}

fn sums<'t>(tables: &'t Tables, samples: &Samples) -> HashMap<&'t str, ResourceUsage> {
    let reporting = tables.all::<Node>().filter(|node| {
        skep_objects::node::runs_tasks(node, node.description.as_ref())
            && samples.usage_obstacle(node).is_none()
    });
    let mut sums: HashMap<&str, ResourceUsage> =
        reporting.map(|node| (node.id.as_str(), Default::default())).collect();
    for task in tables.all::<Task>().filter(|task| is_running(task)) {
        if let Some(usage) = samples.of_task(tables, task) {
            *sums.entry(&task.service_id).or_default() += usage;
            *sums.entry(&task.node_id).or_default() += usage;
        }
    }
    sums
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_points_are_bounded_and_series_without_new_ones_expire() {
        let (history, ids) =
            (History::default(), Vec::from_iter((0..4_000).map(|id| id.to_string())));
        let add = |step: i64, ids: &[String]| {
            history.add(step * 10, ids.iter().map(|id| (id.as_str(), [7; 6].into())).collect())
        };
        (0..150).for_each(|step| add(step, &ids));
        assert!(
            history.0.lock().values().map(VecDeque::capacity).sum::<usize>()
                <= ALL_POINTS_MAX + ids.len()
        );
        assert_eq!(history.of("1").last().unwrap().usage.unwrap().memory_bytes, 7);
        (150..900).for_each(|step| add(step, &ids[..1]));
        assert_eq!(history.0.lock().len(), 1);
        assert_eq!(history.of("0").len(), POINTS_MAX);
    }
}
