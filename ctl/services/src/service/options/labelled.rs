//! Options that set Skep's labels of a service. An empty value removes the label. The managers check the values.

use skep_objects::labels;
use skep_proto::swarmkit::ServiceSpec;

/// Options that stand for labels.
#[derive(Debug, clap::Args)]
pub struct LabelledOptions {
    /// Keep each slot on the node that has its data
    #[arg(long, help_heading = "Placement", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    sticky: Option<String>,
    /// Time for which proxies see a task as stopped before a planned stop
    #[arg(long, help_heading = "Updates", value_name = "DURATION")]
    drain_delay: Option<String>,
    /// Fail an update after this time without progress; 0 for never [default: 10m with canaries]
    #[arg(long, help_heading = "Updates", value_name = "DURATION")]
    progress_deadline: Option<String>,

    /// Hold updates at this many tasks, or at steps such as 10%,50%; '' for no canaries
    #[arg(long, help_heading = "Canaries", value_name = "STEPS")]
    canary: Option<String>,
    /// Promote each step when its canaries have been healthy for this time
    #[arg(long, help_heading = "Canaries", value_name = "DURATION")]
    canary_promote_after: Option<String>,
    /// Prometheus query that gates each step
    #[arg(long, help_heading = "Canaries", value_name = "QUERY")]
    canary_query: Option<String>,
    /// Lowest result of the query that passes
    #[arg(long, help_heading = "Canaries", value_name = "NUMBER", allow_negative_numbers = true)]
    canary_min: Option<String>,
    /// Highest result of the query that passes
    #[arg(long, help_heading = "Canaries", value_name = "NUMBER", allow_negative_numbers = true)]
    canary_max: Option<String>,

    /// Fewest replicas [default: 1]
    #[arg(long, help_heading = "Autoscaling", value_name = "NUMBER")]
    autoscale_min: Option<String>,
    /// Most replicas; turns autoscaling on, and '' off
    #[arg(long, help_heading = "Autoscaling", value_name = "NUMBER")]
    autoscale_max: Option<String>,
    /// CPU that each task should use: a share of its reservation such as 70%, or CPUs such as 0.5
    #[arg(long, help_heading = "Autoscaling", value_name = "SHARE|CPUS")]
    autoscale_cpu: Option<String>,
    /// Prometheus query for the load of the whole service
    #[arg(long, help_heading = "Autoscaling", value_name = "QUERY")]
    autoscale_query: Option<String>,
    /// Part of the query's result that each task should take
    #[arg(long, help_heading = "Autoscaling", value_name = "NUMBER")]
    autoscale_target: Option<String>,
    /// Time for which the load must be low before tasks are removed [default: 5m]
    #[arg(long, help_heading = "Autoscaling", value_name = "DURATION")]
    autoscale_down_after: Option<String>,
    /// Run the job on this schedule, such as '0 3 * * *', and not when it is created or updated
    #[arg(long, help_heading = "Schedule", value_name = "SCHEDULE")]
    cron: Option<String>,
    /// Time zone of the schedule [default: UTC]
    #[arg(long, help_heading = "Schedule", value_name = "ZONE")]
    cron_time_zone: Option<String>,
    /// Action at a due time while a run has not ended [default: skip]
    #[arg(long, help_heading = "Schedule", value_name = "skip|replace|queue")]
    cron_overlap: Option<String>,
    /// Time after a due time in which its run may still start [default: 1h]
    #[arg(long, help_heading = "Schedule", value_name = "DURATION")]
    cron_max_lateness: Option<String>,
    /// Stop a run after this time
    #[arg(long, help_heading = "Schedule", value_name = "DURATION")]
    cron_timeout: Option<String>,
    /// Ignore due times; --cron-suspend=false resumes
    #[arg(long, help_heading = "Schedule", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    cron_suspend: Option<String>,
}

impl LabelledOptions {
    /// Writes what was given into the labels of `spec`.
    pub fn apply(&self, spec: &mut ServiceSpec) {
        let given = [
            (labels::STICKY, &self.sticky),
            (labels::DRAIN_DELAY, &self.drain_delay),
            (labels::PROGRESS_DEADLINE, &self.progress_deadline),
            (labels::CANARY, &self.canary),
            (labels::CANARY_PROMOTE_AFTER, &self.canary_promote_after),
            (labels::CANARY_QUERY, &self.canary_query),
            (labels::CANARY_MIN, &self.canary_min),
            (labels::CANARY_MAX, &self.canary_max),
            (labels::AUTOSCALE_MIN, &self.autoscale_min),
            (labels::AUTOSCALE_MAX, &self.autoscale_max),
            (labels::AUTOSCALE_CPU, &self.autoscale_cpu),
            (labels::AUTOSCALE_QUERY, &self.autoscale_query),
            (labels::AUTOSCALE_TARGET, &self.autoscale_target),
            (labels::AUTOSCALE_DOWN_AFTER, &self.autoscale_down_after),
            (labels::CRON, &self.cron),
            (labels::CRON_TIME_ZONE, &self.cron_time_zone),
            (labels::CRON_OVERLAP, &self.cron_overlap),
            (labels::CRON_MAX_LATENESS, &self.cron_max_lateness),
            (labels::CRON_TIMEOUT, &self.cron_timeout),
            (labels::CRON_SUSPEND, &self.cron_suspend),
        ];
        for (label, value) in given {
            let Some(value) = value else { continue };
            let labels = &mut spec.annotations.get_or_insert_default().labels;
            match value.as_str() {
                "" => labels.remove(label),
                value => labels.insert(label.to_owned(), value.to_owned()),
            };
        }
    }
}
