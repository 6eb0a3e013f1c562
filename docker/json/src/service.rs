//! Services.

use serde::{Deserialize, Serialize, Serializer};
use skep_proto::swarmkit::{
    self,
    service_spec::Mode,
    task_spec::Runtime,
    update_config::{FailureAction, UpdateOrder},
};

use super::{
    CONTAINER, Empty, Endpoint, EndpointSpec, Meta, NetworkAttachmentConfig, PLUGIN, Pairs,
    SpecError, TaskSpec, Text, Version, annotated, annotations, duration, is_empty, nanoseconds,
    time::Time,
    words::{self, meaning},
};

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Service<'a> {
    #[serde(rename = "ID")]
    pub id: Text<'a>,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: ServiceSpec<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub previous_spec: Option<ServiceSpec<'a>>,
    pub endpoint: Endpoint<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub update_status: Option<UpdateStatus<'a>>,
    /// Counted for lists that ask for it: the message does not have it. Since 1.41.
    #[serde(skip_serializing_if = "is_empty")]
    pub service_status: Option<ServiceStatus>,
    /// Since 1.41.
    #[serde(skip_serializing_if = "is_empty")]
    pub job_status: Option<JobStatus>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceSpec<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub name: Text<'a>,
    pub labels: Pairs<'a>,
    pub task_template: TaskSpec<'a>,
    pub mode: ServiceMode,
    #[serde(skip_serializing_if = "is_empty")]
    pub update_config: Option<UpdateConfig<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub rollback_config: Option<UpdateConfig<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub endpoint_spec: Option<EndpointSpec<'a>>,
    /// Networks of the tasks, from clients that do not put them into the template. They count if
    /// the template has none.
    #[serde(skip_serializing_if = "is_empty")]
    pub networks: Vec<NetworkAttachmentConfig<'a>>,
}

/// At most one field is set. None means one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceMode {
    #[serde(skip_serializing_if = "is_empty")]
    pub replicated: Option<ReplicatedService>,
    #[serde(skip_serializing_if = "is_empty")]
    pub global: Option<Empty>,
    /// Since 1.41.
    #[serde(skip_serializing_if = "is_empty")]
    pub replicated_job: Option<ReplicatedJob>,
    /// Since 1.41.
    #[serde(skip_serializing_if = "is_empty")]
    pub global_job: Option<Empty>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ReplicatedService {
    #[serde(skip_serializing_if = "is_empty")]
    pub replicas: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ReplicatedJob {
    #[serde(skip_serializing_if = "is_empty")]
    pub max_concurrent: Option<u64>,
    #[serde(skip_serializing_if = "is_empty")]
    pub total_completions: Option<u64>,
}

/// Durations are in nanoseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct UpdateConfig<'a> {
    pub parallelism: u64,
    #[serde(skip_serializing_if = "is_empty")]
    pub delay: i64,
    #[serde(skip_serializing_if = "is_empty")]
    pub failure_action: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub monitor: i64,
    #[serde(serialize_with = "ratio")]
    pub max_failure_ratio: f32,
    pub order: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateStatus<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub state: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub started_at: Option<Time>,
    #[serde(skip_serializing_if = "is_empty")]
    pub completed_at: Option<Time>,
    #[serde(skip_serializing_if = "is_empty")]
    pub message: Text<'a>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceStatus {
    pub running_tasks: u64,
    pub desired_tasks: u64,
    pub completed_tasks: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct JobStatus {
    pub job_iteration: Version,
    pub last_execution: Time,
}

/// A whole number has no point, as Go writes it.
fn ratio<S: Serializer>(ratio: &f32, serializer: S) -> Result<S::Ok, S::Error> {
    match ratio {
        0.0 => serializer.serialize_u8(0),
        1.0 => serializer.serialize_u8(1),
        other => serializer.serialize_f32(*other),
    }
}

impl<'a> From<&'a swarmkit::Service> for Service<'a> {
    fn from(service: &'a swarmkit::Service) -> Service<'a> {
        Service {
            id: (&service.id).into(),
            meta: service.meta.into(),
            spec: service.spec.as_ref().map(ServiceSpec::from).unwrap_or_default(),
            previous_spec: service.previous_spec.as_ref().map(ServiceSpec::from),
            endpoint: service.endpoint.as_deref().map(Endpoint::from).unwrap_or_default(),
            update_status: service.update_status.as_ref().map(UpdateStatus::from),
            service_status: None,
            job_status: service.job_status.map(|job| JobStatus {
                job_iteration: job.job_iteration.into(),
                last_execution: job.last_execution.into(),
            }),
        }
    }
}

impl<'a> From<&'a swarmkit::ServiceSpec> for ServiceSpec<'a> {
    fn from(spec: &'a swarmkit::ServiceSpec) -> ServiceSpec<'a> {
        let (name, labels) = annotated(spec.annotations.as_ref());
        let mut task_template = spec.task.as_deref().map(TaskSpec::from).unwrap_or_default();
        match spec.task.as_deref().and_then(|task| task.runtime.as_ref()) {
            Some(Runtime::Container(_)) => task_template.runtime = CONTAINER.into(),
            Some(Runtime::Generic(generic)) => task_template.runtime = (&generic.kind).into(),
            Some(Runtime::Attachment(_)) | None => {}
        }
        ServiceSpec {
            name,
            labels,
            task_template,
            mode: spec.mode.as_ref().map(ServiceMode::from).unwrap_or_default(),
            update_config: spec.update.as_ref().map(UpdateConfig::from),
            rollback_config: spec.rollback.as_ref().map(UpdateConfig::from),
            endpoint_spec: spec.endpoint.as_ref().map(EndpointSpec::from),
            networks: spec.networks.iter().map(NetworkAttachmentConfig::from).collect(),
        }
    }
}

impl From<&Mode> for ServiceMode {
    fn from(mode: &Mode) -> ServiceMode {
        let mut shape = ServiceMode::default();
        match mode {
            Mode::Replicated(replicated) => {
                shape.replicated = Some(ReplicatedService { replicas: Some(replicated.replicas) });
            }
            Mode::Global(_) => shape.global = Some(Empty {}),
            Mode::ReplicatedJob(job) => {
                shape.replicated_job = Some(ReplicatedJob {
                    max_concurrent: Some(job.max_concurrent),
                    total_completions: Some(job.total_completions),
                });
            }
            Mode::GlobalJob(_) => shape.global_job = Some(Empty {}),
        }
        shape
    }
}

impl From<&swarmkit::UpdateConfig> for UpdateConfig<'_> {
    fn from(config: &swarmkit::UpdateConfig) -> Self {
        UpdateConfig {
            parallelism: config.parallelism,
            delay: config.delay.as_ref().map(nanoseconds).unwrap_or_default(),
            failure_action: words::failure_action(config.failure_action()).into(),
            monitor: config.monitor.as_ref().map(nanoseconds).unwrap_or_default(),
            max_failure_ratio: config.max_failure_ratio,
            order: words::update_order(config.order()).into(),
        }
    }
}

impl<'a> From<&'a swarmkit::UpdateStatus> for UpdateStatus<'a> {
    fn from(status: &'a swarmkit::UpdateStatus) -> UpdateStatus<'a> {
        UpdateStatus {
            state: words::update_state(status.state()).into(),
            started_at: status.started_at.map(Time::from),
            completed_at: status.completed_at.map(Time::from),
            message: (&status.message).into(),
        }
    }
}

impl TryFrom<ServiceSpec<'_>> for swarmkit::ServiceSpec {
    type Error = SpecError;

    /// An empty name stays empty.
    fn try_from(spec: ServiceSpec) -> Result<swarmkit::ServiceSpec, SpecError> {
        let is_plugin = spec.task_template.runtime == PLUGIN;
        if is_plugin && spec.task_template.plugin_spec.is_some() && spec.mode.replicated.is_some() {
            return Err(SpecError::ReplicatedPlugin);
        }
        let task = swarmkit::TaskSpec::try_from(spec.task_template)?;
        let update = spec.update_config.map(TryInto::try_into).transpose()?;
        let rollback = spec.rollback_config.map(TryInto::try_into).transpose()?;
        let endpoint = spec.endpoint_spec.map(TryInto::try_into).transpose()?;
        // A plugin is installed once per node.
        let global = if is_plugin { Some(Empty {}) } else { spec.mode.global };
        Ok(swarmkit::ServiceSpec {
            annotations: Some(annotations(spec.name, spec.labels)),
            task: Some(task.into()),
            update,
            rollback,
            networks: spec.networks.into_iter().map(Into::into).collect(),
            endpoint,
            mode: Some(ServiceMode { global, ..spec.mode }.try_into()?),
        })
    }
}

impl TryFrom<ServiceMode> for Mode {
    type Error = SpecError;

    fn try_from(mode: ServiceMode) -> Result<Mode, SpecError> {
        match (mode.replicated, mode.global, mode.replicated_job, mode.global_job) {
            (replicated, None, None, None) => {
                let replicas = replicated.and_then(|mode| mode.replicas).unwrap_or(1);
                Ok(Mode::Replicated(swarmkit::ReplicatedService { replicas }))
            }
            (None, Some(_), None, None) => Ok(Mode::Global(swarmkit::GlobalService {})),
            (None, None, Some(job), None) => {
                let max_concurrent = job.max_concurrent.unwrap_or(1);
                let total_completions = job.total_completions.unwrap_or(max_concurrent);
                let job = swarmkit::ReplicatedJob { max_concurrent, total_completions };
                Ok(Mode::ReplicatedJob(job))
            }
            (None, None, None, Some(_)) => Ok(Mode::GlobalJob(swarmkit::GlobalJob {})),
            _ => Err(SpecError::SeveralModes),
        }
    }
}

impl TryFrom<UpdateConfig<'_>> for swarmkit::UpdateConfig {
    type Error = SpecError;

    fn try_from(config: UpdateConfig) -> Result<swarmkit::UpdateConfig, SpecError> {
        let all = [FailureAction::Pause, FailureAction::Continue, FailureAction::Rollback];
        let failure_action = match meaning(&config.failure_action, all, words::failure_action) {
            None if !config.failure_action.is_empty() => {
                return Err(SpecError::FailureAction(config.failure_action.into()));
            }
            action => action.unwrap_or_default(),
        };
        let all = [UpdateOrder::StopFirst, UpdateOrder::StartFirst];
        let order = match meaning(&config.order, all, words::update_order) {
            None if !config.order.is_empty() => {
                return Err(SpecError::UpdateOrder(config.order.into()));
            }
            order => order.unwrap_or_default(),
        };
        Ok(swarmkit::UpdateConfig {
            parallelism: config.parallelism,
            delay: Some(duration(config.delay)),
            failure_action: failure_action.into(),
            // An absent value means the default.
            monitor: (config.monitor != 0).then(|| duration(config.monitor)),
            max_failure_ratio: config.max_failure_ratio,
            order: order.into(),
        })
    }
}

impl ServiceSpec<'_> {
    /// Converts this spec into the message that replaces `stored`. A task template that the client
    /// sends back unchanged stays as it is stored, including what this API does not show of it: any
    /// difference would replace the tasks of the service.
    pub fn replacing(
        mut self,
        stored: &swarmkit::ServiceSpec,
    ) -> Result<swarmkit::ServiceSpec, SpecError> {
        let shown = ServiceSpec::from(stored);
        let has_new_networks = self.networks != shown.networks;
        if has_new_networks && self.task_template.networks.is_empty() {
            // Tasks get other networks only with another template.
            self.task_template.networks = std::mem::take(&mut self.networks);
        }
        let mut spec = swarmkit::ServiceSpec::try_from(self)?;
        if ServiceSpec::from(&spec).task_template == shown.task_template {
            spec.task.clone_from(&stored.task);
        }
        if !has_new_networks {
            spec.networks.clone_from(&stored.networks);
        }
        Ok(spec)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(of_task: &[&str], of_service: &[&str]) -> ServiceSpec<'static> {
        let networks = |names: &[&str]| {
            let one = |name: &&str| NetworkAttachmentConfig {
                target: (*name).to_owned().into(),
                ..Default::default()
            };
            names.iter().map(one).collect()
        };
        ServiceSpec {
            task_template: TaskSpec {
                container_spec: Some(Default::default()),
                networks: networks(of_task),
                ..Default::default()
            },
            networks: networks(of_service),
            ..Default::default()
        }
    }

    #[test]
    fn networks_stay_where_the_client_put_them_until_it_changes_them() {
        for (stored, sent, expected) in [
            ((&[][..], &["a"][..]), (&[][..], &["a"][..]), (&[][..], &["a"][..])),
            ((&[], &["a"]), (&[], &["b"]), (&["b"], &[])),
            ((&[], &["a"]), (&["b"], &["a"]), (&["b"], &["a"])),
            ((&["a"], &[]), (&[], &["a"]), (&["a"], &[])),
            ((&["a"], &[]), (&[], &[]), (&[], &[])),
        ] {
            let stored = swarmkit::ServiceSpec::try_from(spec(stored.0, stored.1)).unwrap();
            let now = spec(sent.0, sent.1).replacing(&stored).unwrap();
            let now = ServiceSpec::from(&now);
            let expected = spec(expected.0, expected.1);
            assert_eq!(now.networks, expected.networks, "{sent:?}");
            assert_eq!(now.task_template.networks, expected.task_template.networks, "{sent:?}");
        }
    }
}
