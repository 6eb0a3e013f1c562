//! What the labels of a service say about autoscaling, and how updates keep the autoscaler's count.

use std::time::Duration;

use skep_proto::swarmkit::{ServiceSpec, service_spec::Mode};

use crate::labels::{
    self, AUTOSCALE_CPU, AUTOSCALE_DOWN_AFTER, AUTOSCALE_MAX, AUTOSCALE_MIN, AUTOSCALE_QUERY,
    AUTOSCALE_TARGET, InvalidLabel,
};

/// Kubernetes' stabilization window.
const DEFAULT_DOWN_AFTER: Duration = Duration::from_secs(5 * 60);
/// The autoscaler remembers its results for this long at most.
const DOWN_AFTER_MAX: Duration = Duration::from_secs(60 * 60);
/// Bounds the tasks that a mistyped label creates.
const REPLICAS_MAX: u64 = 100_000;

/// The autoscaling of a service. It has a CPU target, a query, or both.
#[derive(Clone, Debug, PartialEq)]
pub struct AutoscalePolicy {
    /// At least 1.
    pub min: u64,
    /// At least `min`.
    pub max: u64,
    /// What each task should use; more than 0.
    pub nano_cpus: Option<u64>,
    /// A query in PromQL, and the part of its result for each task, which is more than 0.
    pub query: Option<(String, f64)>,
    /// How long fewer tasks must be enough before any is removed.
    pub down_after: Duration,
}

impl AutoscalePolicy {
    /// `None` for a service without autoscaling.
    pub fn of(spec: &ServiceSpec) -> Result<Option<AutoscalePolicy>, InvalidLabel> {
        let Some(max) = labels::read(spec, AUTOSCALE_MAX, count)? else { return Ok(None) };
        if replicas(spec).is_none() {
            return Err(InvalidLabel::new(
                AUTOSCALE_MAX,
                "it applies only to replicated services; remove it",
            ));
        }
        let min = labels::read(spec, AUTOSCALE_MIN, count)?.unwrap_or(1);
        if min > max {
            return Err(InvalidLabel::new(
                AUTOSCALE_MIN,
                format!("write at most the value of {AUTOSCALE_MAX}"),
            ));
        }
        let down_after =
            labels::duration(spec, AUTOSCALE_DOWN_AFTER)?.unwrap_or(DEFAULT_DOWN_AFTER);
        if down_after > DOWN_AFTER_MAX {
            return Err(InvalidLabel::new(AUTOSCALE_DOWN_AFTER, "write at most 1h"));
        }
        let (nano_cpus, query) =
            (labels::read(spec, AUTOSCALE_CPU, |text| cpu_target(spec, text))?, query(spec)?);
        if nano_cpus.is_none() && query.is_none() {
            return Err(InvalidLabel::new(
                AUTOSCALE_MAX,
                format!("also set {AUTOSCALE_CPU}, or {AUTOSCALE_QUERY}"),
            ));
        }
        Ok(Some(AutoscalePolicy { min, max, nano_cpus, query, down_after }))
    }

    /// The nearest count within the limits. A service that was scaled to 0 stays stopped.
    pub fn limit(&self, replicas: u64) -> u64 {
        if replicas == 0 { 0 } else { replicas.clamp(self.min, self.max) }
    }
}

/// The replicas of a replicated service.
pub fn replicas(spec: &ServiceSpec) -> Option<u64> {
    match spec.mode {
        Some(Mode::Replicated(mode)) => Some(mode.replicas),
        _ => None,
    }
}

/// Gives an autoscaled spec the `current` replicas in place of its own, within its limits. Deployments and rollbacks do that.
pub fn keep_replicas(spec: &mut ServiceSpec, current: Option<u64>) {
    if let (Ok(Some(policy)), Some(Mode::Replicated(mode))) =
        (AutoscalePolicy::of(spec), &mut spec.mode)
    {
        mode.replicas = policy.limit(current.unwrap_or(mode.replicas));
    }
}

/// The same for an update. Its own replicas count if it scales to 0 or from 0, which stops or starts the service.
pub fn keep_replicas_in_update(spec: &mut ServiceSpec, current: Option<u64>) {
    let kept = current.filter(|current| *current > 0 && replicas(spec) != Some(0));
    keep_replicas(spec, kept);
}

/// Says why an update from `stored` to `sent` does not change the replicas as it asks.
pub fn ignored_replicas(stored: &ServiceSpec, sent: &ServiceSpec) -> Option<String> {
    let mut kept = sent.clone();
    keep_replicas_in_update(&mut kept, replicas(stored));
    let count = replicas(&kept).filter(|_| {
        sent.mode != kept.mode && sent.mode != stored.mode && replicas(stored) != Some(0)
    })?;
    Some(format!(
        "the autoscaler sets the replicas of this service, now to {count}; change {AUTOSCALE_MIN} or {AUTOSCALE_MAX} instead"
    ))
}

fn count(text: &str) -> Result<u64, String> {
    let count = text.parse().ok().filter(|count| (1..=REPLICAS_MAX).contains(count));
    count.ok_or_else(|| format!("write a number of replicas from 1 to {REPLICAS_MAX}"))
}

fn positive(text: &str) -> Option<f64> {
    text.trim().parse().ok().filter(|number: &f64| number.is_normal() && *number > 0.0)
}

/// A share is of the reservation, else of the limit.
fn cpu_target(spec: &ServiceSpec, text: &str) -> Result<u64, String> {
    let form = "write a share of the reserved CPU such as 70%, or CPUs such as 0.5";
    let Some(percent) = text.strip_suffix('%') else {
        return match positive(text).ok_or(form)? {
            // More likely a share that lacks its sign.
            cpus if cpus >= 20.0 => Err(format!("{form}; did you mean {cpus}%?")),
            cpus => Ok(((cpus * 1e9).round() as u64).max(1)),
        };
    };
    let share = positive(percent).ok_or(form)? / 100.0;
    let resources = spec.task.as_ref().and_then(|task| task.resources.as_ref());
    let mut amounts = resources
        .into_iter()
        .flat_map(|resources| resources.reservations.iter().chain(&resources.limits));
    let base = amounts.find(|amount| amount.nano_cpus > 0);
    let base =
        base.ok_or("a share needs a CPU reservation or limit; set one, or write CPUs such as 0.5")?;
    Ok(((base.nano_cpus as f64 * share).round() as u64).max(1))
}

fn query(spec: &ServiceSpec) -> Result<Option<(String, f64)>, InvalidLabel> {
    let target = labels::read(spec, AUTOSCALE_TARGET, |text| {
        positive(text).ok_or_else(|| "write a number above 0".to_owned())
    })?;
    match (labels::text(spec, AUTOSCALE_QUERY), target) {
        (None, _) => Ok(None),
        (Some(query), Some(target)) if !query.is_empty() => Ok(Some((query.to_owned(), target))),
        (Some(_), _) => Err(InvalidLabel::new(
            AUTOSCALE_QUERY,
            format!(
                "write a query for the load of the whole service, and the load for each task in {AUTOSCALE_TARGET}"
            ),
        )),
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        Annotations, ReplicatedService, ResourceRequirements, Resources, TaskSpec,
    };

    use super::*;

    fn spec(replicas: u64, labels: &str) -> ServiceSpec {
        let pairs = labels.split_whitespace().filter_map(|pair| pair.split_once('='));
        let labels =
            pairs.map(|(key, value)| (format!("skep.autoscale.{key}"), value.to_owned())).collect();
        ServiceSpec {
            annotations: Some(Annotations { labels, ..Default::default() }),
            mode: Some(Mode::Replicated(ReplicatedService { replicas })),
            ..Default::default()
        }
    }

    #[test]
    fn wrong_labels_are_refused_with_the_right_form() {
        for (labels, expected) in [
            ("max=0 cpu=1", "from 1 to"),
            ("max=2 min=3 cpu=1", "at most the value"),
            ("max=2", "also set"),
            ("max=2 cpu=70", "did you mean 70%?"),
            ("max=2 cpu=NaN", "write a share"),
            ("max=2 cpu=70%", "needs a CPU reservation"),
            ("max=2 query=up", "the load for each task"),
            ("max=2 query=up target=0", "above 0"),
            ("max=2 cpu=1 down-after=2h", "at most 1h"),
        ] {
            let error = AutoscalePolicy::of(&spec(1, labels)).unwrap_err().to_string();
            assert!(error.contains(expected), "{labels}: {error}");
        }
    }

    #[test]
    fn a_share_is_of_the_reservation_and_else_of_the_limit() {
        let cpus = |nano_cpus| Some(Resources { nano_cpus, ..Default::default() });
        for (reservations, expected) in [(cpus(1_000), 500), (cpus(0), 2_000), (None, 2_000)] {
            let resources = Some(ResourceRequirements {
                reservations,
                limits: cpus(4_000),
                ..Default::default()
            });
            let spec = ServiceSpec {
                task: Some(TaskSpec { resources, ..Default::default() }.into()),
                ..spec(1, "max=2 cpu=50%")
            };
            assert_eq!(AutoscalePolicy::of(&spec).unwrap().unwrap().nano_cpus, Some(expected));
        }
    }

    #[test]
    fn an_update_keeps_the_count_unless_it_stops_or_starts_the_service() {
        for (current, sent, expected) in
            [(Some(4), 1, 4), (Some(9), 1, 5), (Some(4), 0, 0), (Some(0), 3, 3), (None, 1, 2)]
        {
            let mut spec = spec(sent, "min=2 max=5 cpu=1");
            keep_replicas_in_update(&mut spec, current);
            assert_eq!(replicas(&spec), Some(expected), "{current:?} to {sent}");
        }
        let mut plain = spec(1, "");
        keep_replicas_in_update(&mut plain, Some(4));
        assert_eq!(replicas(&plain), Some(1));
    }
}
