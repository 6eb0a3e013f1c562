//! The autoscaling policy in a service's labels, and how updates keep the autoscaler's count.

use std::time::Duration;

use skep_proto::swarmkit::{ServiceSpec, service_spec::Mode};

use crate::{
    labels::{
        AUTOSCALE_CPU, AUTOSCALE_MAX, AUTOSCALE_MIN, AUTOSCALE_QUERY, AUTOSCALE_TARGET,
        InvalidLabel,
    },
    settings::{CpuTarget, ServiceSettings},
};

/// The autoscaling of a service. It has a CPU target, a query, or both.
#[derive(Clone, Debug, PartialEq)]
pub struct AutoscalePolicy {
    /// The fewest replicas; at least 1.
    pub min: u64,
    /// The most replicas; at least `min`.
    pub max: u64,
    /// The CPU that each task should use; more than 0.
    pub nano_cpus: Option<u64>,
    /// The query for the load of the whole service.
    pub query: Option<LoadQuery>,
    /// How long fewer tasks must be enough before any is removed.
    pub down_after: Duration,
}

/// A Prometheus query for the load of a service.
#[derive(Clone, Debug, PartialEq)]
pub struct LoadQuery {
    /// The query, in PromQL.
    pub text: String,
    /// The part of the result that each task should take; more than 0.
    pub target: f64,
}

impl ServiceSettings<'_> {
    /// Returns the service's autoscaling policy, or `None` if it is not autoscaled.
    pub fn autoscale_policy(&self) -> Result<Option<AutoscalePolicy>, InvalidLabel> {
        let Some(max) = self.autoscale_max.checked()? else { return Ok(None) };
        if replicas(self.spec).is_none() {
            let why = "it applies only to replicated services; remove it";
            return Err(self.autoscale_max.invalid(why));
        }
        let min = self.autoscale_min.or_default()?;
        if min > max {
            let why = format!("write at most the value of {AUTOSCALE_MAX}");
            return Err(self.autoscale_min.invalid(why));
        }
        let down_after = self.autoscale_down_after.or_default()?;
        let (nano_cpus, query) = (nano_cpus(self)?, query(self)?);
        if nano_cpus.is_none() && query.is_none() {
            let why = format!("also set {AUTOSCALE_CPU}, or {AUTOSCALE_QUERY}");
            return Err(self.autoscale_max.invalid(why));
        }
        Ok(Some(AutoscalePolicy { min, max, nano_cpus, query, down_after }))
    }
}

impl AutoscalePolicy {
    /// Clamps `replicas` to the policy's limits. A service that was scaled to 0 stays stopped.
    pub fn limit(&self, replicas: u64) -> u64 {
        if replicas == 0 { 0 } else { replicas.clamp(self.min, self.max) }
    }
}

/// Returns the replica count of a replicated service, or `None` for other modes.
pub fn replicas(spec: &ServiceSpec) -> Option<u64> {
    match spec.mode {
        Some(Mode::Replicated(mode)) => Some(mode.replicas),
        _ => None,
    }
}

/// Gives an autoscaled spec the `current` replicas in place of its own, within its limits.
/// Deployments and rollbacks do that.
pub fn keep_replicas(spec: &mut ServiceSpec, current: Option<u64>) {
    let policy = ServiceSettings::of(spec).autoscale_policy();
    if let (Ok(Some(policy)), Some(Mode::Replicated(mode))) = (policy, &mut spec.mode) {
        mode.replicas = policy.limit(current.unwrap_or(mode.replicas));
    }
}

/// Gives an autoscaled spec the `current` replicas in an update, like `keep_replicas`. The spec's
/// own replicas count if the update scales to 0 or from 0, which stops or starts the service.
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

/// Returns the CPU target in nano-CPUs. A relative target refers to the CPU reservation, or else to
/// the limit.
fn nano_cpus(settings: &ServiceSettings<'_>) -> Result<Option<u64>, InvalidLabel> {
    let share = match settings.autoscale_cpu.checked()? {
        None => return Ok(None),
        Some(CpuTarget::NanoCpus(amount)) => return Ok(Some(amount)),
        Some(CpuTarget::Share(share)) => share,
    };
    let resources = settings.spec.task.as_ref().and_then(|task| task.resources.as_ref());
    let mut amounts = resources
        .into_iter()
        .flat_map(|resources| resources.reservations.iter().chain(&resources.limits));
    let base = amounts.find(|amount| amount.nano_cpus > 0).ok_or_else(|| {
        let why = "a share needs a CPU reservation or limit; set one, or write CPUs such as 0.5";
        settings.autoscale_cpu.invalid(why)
    })?;
    Ok(Some(((base.nano_cpus as f64 * share).round() as u64).max(1)))
}

fn query(settings: &ServiceSettings<'_>) -> Result<Option<LoadQuery>, InvalidLabel> {
    match (settings.autoscale_query.get(), settings.autoscale_target.checked()?) {
        (None, _) => Ok(None),
        (Some(text), Some(target)) if !text.is_empty() => Ok(Some(LoadQuery { text, target })),
        (Some(_), _) => Err(settings.autoscale_query.invalid(format!(
            "write a query for the load of the whole service, and the load for each task in \
             {AUTOSCALE_TARGET}"
        ))),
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
            let error =
                ServiceSettings::of(&spec(1, labels)).autoscale_policy().unwrap_err().to_string();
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
            assert_eq!(
                ServiceSettings::of(&spec).autoscale_policy().unwrap().unwrap().nano_cpus,
                Some(expected)
            );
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
