//! Measures the load of a service, by its CPU samples and by its query.

use std::time::{Duration, SystemTime};

use skep_diagnosis::finding::counted;
use skep_objects::{
    cluster::{self, PROMETHEUS_URL_LABEL},
    service::autoscale::AutoscalePolicy,
    task::{
        containers::{is_running, tasks_of},
        is_alive,
        task_end::elapsed,
    },
};
use skep_orchestrator::{MetricQuery, QueryError};
use skep_proto::swarmkit::{Node, Service, Task};
use skep_store::Tables;

use super::rule::needed;
use crate::Samples;

/// The CPU of a younger task does not count. Programs are busy while they start, and each new task
/// would cause more.
const WARM_UP: Duration = Duration::from_secs(30);

/// The replicas that a measurement asks for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Recommendation {
    pub replicas: u64,
    /// The measured numbers, as a sentence.
    pub reason: String,
}

/// Why the load of a service is unknown.
#[derive(Debug, thiserror::Error)]
pub enum NoData {
    #[error("no task has been running for {} s", WARM_UP.as_secs())]
    WarmingUp,
    #[error("the nodes of its tasks report no usage: {0}")]
    NoUsage(String),
    #[error("the query needs a Prometheus; set it with 'skep swarm update --prometheus-url'")]
    NoPrometheus,
    #[error("the query returns no data, or no number of at least 0")]
    NoNumber,
    #[error(transparent)]
    Query(#[from] QueryError),
}

pub type Measured = Result<Recommendation, NoData>;

/// The inputs that all measurements of one autoscaling round share.
pub struct Meter<'m> {
    pub tables: &'m Tables,
    pub samples: &'m Samples,
    pub queries: &'m MetricQuery,
    pub now: SystemTime,
}

impl Meter<'_> {
    /// Computes the needed replicas from the CPU target and from the query, and returns the higher
    /// result. If one of the two has no data, the other can only add tasks.
    pub async fn measure(
        &self,
        service: &Service,
        policy: &AutoscalePolicy,
        current: u64,
    ) -> Measured {
        let mut results =
            Vec::from_iter(policy.nano_cpus.map(|target| self.cpu(service, target, current)));
        if let Some(query) = &policy.query {
            results.push(self.query(&query.text, query.target, current).await);
        }
        let highest = results.iter().flatten().max().cloned();
        match (highest, results.into_iter().find_map(Result::err)) {
            (Some(highest), missing) if highest.replicas > current || missing.is_none() => {
                Ok(highest)
            }
            (_, missing) => Err(missing.unwrap_or(NoData::WarmingUp)),
        }
    }

    fn cpu(&self, service: &Service, target: u64, current: u64) -> Measured {
        let running =
            || tasks_of(self.tables, service).filter(|task| is_alive(task) && is_running(task));
        let used: Vec<f64> = running()
            .filter(|task| self.is_warm(task))
            .filter_map(|task| Some(self.samples.of_task(self.tables, task)?.nano_cpus as f64))
            .collect();
        if used.is_empty() {
            let obstacle = running().find_map(|task| {
                self.samples.usage_obstacle(self.tables.get_text::<Node>(&task.node_id)?)
            });
            return Err(match obstacle {
                Some(obstacle) => NoData::NoUsage(obstacle.to_string()),
                None => NoData::WarmingUp,
            });
        }
        let (mean, measured) =
            (used.iter().sum::<f64>() / used.len() as f64, current.min(used.len() as u64));
        let reason = format!(
            "{:.2} CPUs per task, measured on {}; the target is {:.2}",
            mean / 1e9,
            counted(used.len(), "task"),
            target as f64 / 1e9
        );
        let replicas = needed(current, current - measured, mean * measured as f64 / target as f64);
        Ok(Recommendation { replicas, reason })
    }

    fn is_warm(&self, task: &Task) -> bool {
        let started =
            task.status.as_ref().and_then(|status| SystemTime::try_from(status.applied_at?).ok());
        started.is_none_or(|started| elapsed(started, self.now) >= WARM_UP)
    }

    async fn query(&self, query: &str, target: f64, current: u64) -> Measured {
        let url = cluster::get(self.tables)
            .and_then(|cluster| cluster::label(cluster, PROMETHEUS_URL_LABEL));
        let url = url.ok_or(NoData::NoPrometheus)?;
        let values = (self.queries)(url.to_owned(), query.to_owned()).await?;
        let sum: f64 = values.iter().sum();
        if values.is_empty() || !sum.is_finite() || sum < 0.0 {
            return Err(NoData::NoNumber);
        }
        Ok(Recommendation {
            replicas: needed(current, 0, sum / target),
            reason: format!("the query returns {sum:.2}; the target is {target} per task"),
        })
    }
}
