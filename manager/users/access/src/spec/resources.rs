//! How many tasks a service has, how large they are, and where they run.

use skep_objects::{
    quote::bare,
    service::cron::{cronjob_replicas, is_cronjob},
    settings::ServiceSettings,
};
use skep_proto::{
    role_constraint::required_role,
    swarmkit::{NodeRole, ServiceSpec, TaskSpec, service_spec::Mode},
};

use super::{Checked, Checker, Forbidden};
use crate::policy::{Exception, Feature};

/// The most CPU and memory that a task may reserve, unless the policy has a limit.
const DEFAULT_NANO_CPUS_MAX: i64 = 4_000_000_000;
const DEFAULT_MEMORY_BYTES_MAX: i64 = 8 << 30;

/// Returns how many tasks of a spec may run at a time, or 0 for a global service.
pub(crate) fn replicas(spec: &ServiceSpec) -> u64 {
    match spec.mode {
        Some(Mode::Replicated(mode)) => mode.replicas,
        Some(Mode::ReplicatedJob(job)) => job.max_concurrent.max(job.total_completions),
        Some(Mode::Global(_) | Mode::GlobalJob(_)) | None => 0,
    }
}

impl Checker<'_> {
    pub(super) fn replicas(&self, spec: &ServiceSpec) -> Checked {
        let autoscaled = ServiceSettings::of(spec)
            .autoscale_policy()
            .ok()
            .flatten()
            .map_or(0, |policy| policy.max);
        let scheduled = if is_cronjob(spec) { cronjob_replicas(spec) } else { 0 };
        match (replicas(spec).max(autoscaled).max(scheduled), self.policy.replicas_max()) {
            (count, max) if count <= max => Ok(()),
            (count, max) => self.lacks(
                format!("more than {max} replicas are not allowed"),
                Exception::Replicas(count),
            ),
        }
    }

    /// A spec may ask for workers and for a platform. Everything else could choose the machine of a
    /// manager.
    pub(super) fn placement(&self, spec: &ServiceSpec, task: &TaskSpec) -> Checked {
        self.needs_feature(
            matches!(spec.mode, Some(Mode::Global(_) | Mode::GlobalJob(_))),
            Feature::Placement,
            "a global mode",
        )?;
        let Some(placement) = &task.placement else { return Ok(()) };
        self.needs_feature(
            !placement.preferences.is_empty(),
            Feature::Placement,
            "a placement preference",
        )?;
        placement.constraints.iter().try_for_each(|constraint| {
            let is_plain = required_role(constraint) == Some(NodeRole::Worker)
                || constraint.trim_start().starts_with("node.platform.");
            self.needs_feature(
                !is_plain,
                Feature::Placement,
                &format!("the constraint {}", bare(constraint)),
            )
        })
    }

    pub(super) fn resources(&self, task: &TaskSpec) -> Checked {
        let resources = task.resources.clone().unwrap_or_default();
        let (limits, reserved) =
            (resources.limits.unwrap_or_default(), resources.reservations.unwrap_or_default());
        self.needs_feature(
            !limits.generic.is_empty() || !reserved.generic.is_empty(),
            Feature::Devices,
            "a generic resource",
        )?;
        self.memory_amount(reserved.memory_bytes, "a reservation")?;
        if reserved.nano_cpus > self.policy.nano_cpus_max().unwrap_or(DEFAULT_NANO_CPUS_MAX) {
            self.lacks(
                "a reservation of so many CPUs is not allowed".to_owned(),
                Exception::Cpus(reserved.nano_cpus),
            )?;
        }
        let within = |limit: i64, max: Option<i64>, exception: fn(i64) -> Exception| match max {
            Some(max) if !(1..=max).contains(&limit) => {
                Err(Forbidden(format!("its tasks must have a limit within {}", exception(max))))
            }
            _ => Ok(()),
        };
        within(limits.nano_cpus, self.policy.nano_cpus_max(), Exception::Cpus)?;
        within(limits.memory_bytes, self.policy.memory_bytes_max(), Exception::Memory)?;
        match resources.swap_bytes {
            Some(..0) => Err(Forbidden("unlimited swap is not allowed; set a size".to_owned())),
            swap => self.memory_amount(swap.unwrap_or_default(), "swap"),
        }
    }

    pub(super) fn memory_amount(&self, bytes: i64, what: &str) -> Checked {
        if bytes <= self.policy.memory_bytes_max().unwrap_or(DEFAULT_MEMORY_BYTES_MAX) {
            Ok(())
        } else {
            self.lacks(format!("{what} of so much memory is not allowed"), Exception::Memory(bytes))
        }
    }
}
