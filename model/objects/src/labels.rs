//! The labels of services that Skep reads, and how their values are read. Errors say what to write instead.

use std::time::Duration;

use skep_proto::swarmkit::{Service, ServiceSpec};
pub use skep_proto::{
    local_data::LOCAL_DATA_LABEL as LOCAL_DATA,
    lost_nodes::LOST_AFTER_LABEL as LOST_AFTER,
    moves::{MAX_UNAVAILABLE_LABEL as MAX_UNAVAILABLE, REBALANCE_LABEL as REBALANCE},
};

/// Whether each slot stays on its node.
pub const STICKY: &str = "skep.sticky";
/// How long a task is shown as leaving before a planned stop.
pub const DRAIN_DELAY: &str = "skep.drain-delay";
/// How long an update may make no progress.
pub const PROGRESS_DEADLINE: &str = "skep.progress-deadline";
/// The steps of a canary update.
pub const CANARY: &str = "skep.canary";
/// How long canaries must be healthy until they are promoted automatically.
pub const CANARY_PROMOTE_AFTER: &str = "skep.canary.promote-after";
/// The Prometheus query that gates each step.
pub const CANARY_QUERY: &str = "skep.canary.query";
/// The lowest result of the query that passes.
pub const CANARY_MIN: &str = "skep.canary.min";
/// The highest result of the query that passes.
pub const CANARY_MAX: &str = "skep.canary.max";
/// The schedule of a job.
pub const CRON: &str = "skep.cron";
/// The time zone of the schedule.
pub const CRON_TIME_ZONE: &str = "skep.cron.time-zone";
/// What happens at a due time while a run has not ended.
pub const CRON_OVERLAP: &str = "skep.cron.overlap";
/// How long after its due time a run may still start.
pub const CRON_MAX_LATENESS: &str = "skep.cron.max-lateness";
/// How long a run may take.
pub const CRON_TIMEOUT: &str = "skep.cron.timeout";
/// Whether due times are ignored.
pub const CRON_SUSPEND: &str = "skep.cron.suspend";

/// The fewest replicas that the autoscaler leaves.
pub const AUTOSCALE_MIN: &str = "skep.autoscale.min";
/// The most replicas. It turns autoscaling on.
pub const AUTOSCALE_MAX: &str = "skep.autoscale.max";
/// The CPU that each task should use.
pub const AUTOSCALE_CPU: &str = "skep.autoscale.cpu";
/// The Prometheus query for the load of the whole service.
pub const AUTOSCALE_QUERY: &str = "skep.autoscale.query";
/// The part of the query's result that each task should take.
pub const AUTOSCALE_TARGET: &str = "skep.autoscale.target";
/// How long the load must be low before tasks are removed.
pub const AUTOSCALE_DOWN_AFTER: &str = "skep.autoscale.down-after";
/// The role that a mounted Docker socket has.
pub const API_ROLE: &str = "skep.api-role";
/// The stack that a service belongs to.
pub const STACK: &str = "com.docker.stack.namespace";

/// All of Skep's labels of services. One that extends the name of another one by a dot has no effect without it.
pub const ALL: [&str; 25] = [
    AUTOSCALE_MIN,
    AUTOSCALE_MAX,
    AUTOSCALE_CPU,
    AUTOSCALE_QUERY,
    AUTOSCALE_TARGET,
    AUTOSCALE_DOWN_AFTER,
    API_ROLE,
    LOCAL_DATA,
    LOST_AFTER,
    MAX_UNAVAILABLE,
    REBALANCE,
    STICKY,
    DRAIN_DELAY,
    PROGRESS_DEADLINE,
    CANARY,
    CANARY_PROMOTE_AFTER,
    CANARY_QUERY,
    CANARY_MIN,
    CANARY_MAX,
    CRON,
    CRON_TIME_ZONE,
    CRON_OVERLAP,
    CRON_MAX_LATENESS,
    CRON_TIMEOUT,
    CRON_SUSPEND,
];

/// The labels that turn on what stock managers and older ones do not know.
pub const FEATURES: [&str; 7] =
    [AUTOSCALE_MAX, STICKY, DRAIN_DELAY, PROGRESS_DEADLINE, CANARY, CRON, API_ROLE];

/// A label with a wrong value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidLabel {
    /// Its name.
    pub label: &'static str,
    /// What to write instead.
    pub why: String,
}

impl InvalidLabel {
    /// An error for this label.
    pub fn new(label: &'static str, why: impl Into<String>) -> InvalidLabel {
        InvalidLabel { label, why: why.into() }
    }
}

impl std::fmt::Display for InvalidLabel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "label {}: {}", self.label, self.why)
    }
}

impl std::error::Error for InvalidLabel {}

/// The value of a label, without white space around it.
pub fn text<'s>(spec: &'s ServiceSpec, label: &str) -> Option<&'s str> {
    spec.annotations.as_ref()?.labels.get(label).map(|text| text.trim())
}

/// Whether the service has the label.
pub fn has(service: &Service, label: &str) -> bool {
    service.spec.as_ref().is_some_and(|spec| text(spec, label).is_some())
}

/// The stack that the service belongs to.
pub fn stack(service: &Service) -> Option<&str> {
    text(service.spec.as_ref()?, STACK)
}

/// The value of a label as `parse` reads it.
pub fn read<T>(
    spec: &ServiceSpec,
    label: &'static str,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<Option<T>, InvalidLabel> {
    text(spec, label).map(parse).transpose().map_err(|why| InvalidLabel { label, why })
}

/// The value of a label that is a duration.
pub fn duration(spec: &ServiceSpec, label: &'static str) -> Result<Option<Duration>, InvalidLabel> {
    read(spec, label, |text| {
        skep_input::duration::duration(text).map_err(|error| error.to_string())
    })
}

/// Reads a switch, in the spellings of YAML and of Go.
pub fn boolean(text: &str) -> Result<bool, String> {
    let is = |words: [&str; 4]| words.iter().any(|word| text.trim().eq_ignore_ascii_case(word));
    match (is(["true", "yes", "on", "1"]), is(["false", "no", "off", "0"])) {
        (false, false) => Err("write true or false".to_owned()),
        (value, _) => Ok(value),
    }
}
