//! The task template of a service.

use serde::{Deserialize, Serialize};
use skep_proto::swarmkit::{
    self, placement_preference::Preference, restart_policy::RestartCondition, task_spec::Runtime,
};

use super::{
    ContainerSpec, Driver, PLUGIN, Pairs, ResourceRequirements, RuntimeSpec, SpecError, Text,
    Texts, duration, is_empty, nanoseconds, pairs,
    words::{self, meaning},
};

/// The runtime of a container.
pub const CONTAINER: &str = "container";
/// The runtime of a task that only attaches a container to a network.
pub const ATTACHMENT: &str = "attachment";

/// Exactly one of the first three fields is set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TaskSpec<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub container_spec: Option<Box<ContainerSpec<'a>>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub plugin_spec: Option<RuntimeSpec>,
    #[serde(skip_serializing_if = "is_empty")]
    pub network_attachment_spec: Option<NetworkAttachmentSpec<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub resources: Option<ResourceRequirements<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub restart_policy: Option<RestartPolicy<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub placement: Option<Placement<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub networks: Vec<NetworkAttachmentConfig<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub log_driver: Option<Driver<'a>>,
    pub force_update: u64,
    /// Set in the specs of services. In the specs of tasks it is set only for attachments.
    #[serde(skip_serializing_if = "is_empty")]
    pub runtime: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkAttachmentSpec<'a> {
    #[serde(rename = "ContainerID")]
    pub container_id: Text<'a>,
}

/// Durations are in nanoseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct RestartPolicy<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub condition: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub delay: Option<i64>,
    #[serde(skip_serializing_if = "is_empty")]
    pub max_attempts: Option<u64>,
    #[serde(skip_serializing_if = "is_empty")]
    pub window: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Placement<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub constraints: Texts<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub preferences: Vec<PlacementPreference<'a>>,
    /// Since 1.40.
    #[serde(skip_serializing_if = "is_empty")]
    pub max_replicas: u64,
    #[serde(skip_serializing_if = "is_empty")]
    pub platforms: Vec<Platform<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct PlacementPreference<'a> {
    pub spread: Option<SpreadOver<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SpreadOver<'a> {
    pub spread_descriptor: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Platform<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub architecture: Text<'a>,
    #[serde(rename = "OS", skip_serializing_if = "is_empty")]
    pub os: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NetworkAttachmentConfig<'a> {
    /// ID or name of the network.
    #[serde(skip_serializing_if = "is_empty")]
    pub target: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub aliases: Texts<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub driver_opts: Pairs<'a>,
}

impl<'a> From<&'a swarmkit::TaskSpec> for TaskSpec<'a> {
    fn from(task: &'a swarmkit::TaskSpec) -> TaskSpec<'a> {
        let mut shape = TaskSpec {
            resources: ResourceRequirements::of(task),
            restart_policy: task.restart.as_ref().map(RestartPolicy::from),
            placement: task.placement.as_ref().map(Placement::from),
            networks: task.networks.iter().map(NetworkAttachmentConfig::from).collect(),
            log_driver: task.log_driver.as_ref().map(Driver::from),
            force_update: task.force_update,
            ..TaskSpec::default()
        };
        match &task.runtime {
            Some(Runtime::Container(container)) => {
                shape.container_spec = Some(Box::new(container.into()))
            }
            Some(Runtime::Generic(generic)) => shape.plugin_spec = RuntimeSpec::of(generic),
            Some(Runtime::Attachment(attachment)) => {
                let container_id = (&attachment.container_id).into();
                shape.network_attachment_spec = Some(NetworkAttachmentSpec { container_id });
                shape.runtime = ATTACHMENT.into();
            }
            None => {}
        }
        shape
    }
}

impl From<&swarmkit::RestartPolicy> for RestartPolicy<'_> {
    fn from(policy: &swarmkit::RestartPolicy) -> Self {
        RestartPolicy {
            condition: words::restart_condition(policy.condition()).into(),
            delay: policy.delay.as_ref().map(nanoseconds),
            max_attempts: Some(policy.max_attempts),
            window: policy.window.as_ref().map(nanoseconds),
        }
    }
}

impl<'a> From<&'a swarmkit::Placement> for Placement<'a> {
    fn from(placement: &'a swarmkit::Placement) -> Placement<'a> {
        let preference = |preference: &'a swarmkit::PlacementPreference| {
            let Some(Preference::Spread(spread)) = &preference.preference else { return None };
            let spread = SpreadOver { spread_descriptor: (&spread.spread_descriptor).into() };
            Some(PlacementPreference { spread: Some(spread) })
        };
        Placement {
            constraints: (&placement.constraints).into(),
            preferences: placement.preferences.iter().filter_map(preference).collect(),
            max_replicas: placement.max_replicas,
            platforms: placement.platforms.iter().map(Platform::from).collect(),
        }
    }
}

impl<'a> From<&'a swarmkit::Platform> for Platform<'a> {
    fn from(platform: &'a swarmkit::Platform) -> Platform<'a> {
        Platform { architecture: (&platform.architecture).into(), os: (&platform.os).into() }
    }
}

impl<'a> From<&'a swarmkit::NetworkAttachmentConfig> for NetworkAttachmentConfig<'a> {
    fn from(network: &'a swarmkit::NetworkAttachmentConfig) -> NetworkAttachmentConfig<'a> {
        NetworkAttachmentConfig {
            target: (&network.target).into(),
            aliases: (&network.aliases).into(),
            driver_opts: pairs(&network.driver_attachment_opts),
        }
    }
}

impl TryFrom<TaskSpec<'_>> for swarmkit::TaskSpec {
    type Error = SpecError;

    fn try_from(task: TaskSpec) -> Result<swarmkit::TaskSpec, SpecError> {
        let pids_limit =
            task.resources.as_ref().and_then(|all| all.limits).unwrap_or_default().pids;
        let runtime = match &*task.runtime {
            "" | CONTAINER => {
                let container = task.container_spec.ok_or(SpecError::MismatchedRuntime)?;
                let container = swarmkit::ContainerSpec::try_from(*container)?;
                Runtime::Container(swarmkit::ContainerSpec { pids_limit, ..container })
            }
            PLUGIN => {
                let plugin = task.plugin_spec.ok_or(SpecError::MismatchedRuntime)?;
                Runtime::Generic(plugin.into())
            }
            _ => return Err(SpecError::UnsupportedRuntime),
        };
        Ok(swarmkit::TaskSpec {
            resources: task.resources.map(TryInto::try_into).transpose()?,
            restart: task.restart_policy.map(TryInto::try_into).transpose()?,
            placement: task.placement.map(Into::into),
            log_driver: task.log_driver.map(Into::into),
            networks: task.networks.into_iter().map(Into::into).collect(),
            force_update: task.force_update,
            resource_references: Vec::new(),
            runtime: Some(runtime),
        })
    }
}

impl TryFrom<RestartPolicy<'_>> for swarmkit::RestartPolicy {
    type Error = SpecError;

    fn try_from(policy: RestartPolicy) -> Result<swarmkit::RestartPolicy, SpecError> {
        let all = [RestartCondition::None, RestartCondition::OnFailure, RestartCondition::Any];
        let condition = match meaning(&policy.condition, all, words::restart_condition) {
            None if !policy.condition.is_empty() => {
                return Err(SpecError::RestartCondition(policy.condition.into()));
            }
            condition => condition.unwrap_or(RestartCondition::Any),
        };
        Ok(swarmkit::RestartPolicy {
            condition: condition.into(),
            delay: policy.delay.map(duration),
            max_attempts: policy.max_attempts.unwrap_or_default(),
            window: policy.window.map(duration),
        })
    }
}

impl From<Placement<'_>> for swarmkit::Placement {
    fn from(placement: Placement) -> swarmkit::Placement {
        let preference = |preference: PlacementPreference| {
            let spread_descriptor = preference.spread?.spread_descriptor.into();
            let spread = Preference::Spread(swarmkit::SpreadOver { spread_descriptor });
            Some(swarmkit::PlacementPreference { preference: Some(spread) })
        };
        let platform = |platform: Platform| swarmkit::Platform {
            architecture: platform.architecture.into(),
            os: platform.os.into(),
        };
        swarmkit::Placement {
            constraints: placement.constraints.into(),
            preferences: placement.preferences.into_iter().filter_map(preference).collect(),
            platforms: placement.platforms.into_iter().map(platform).collect(),
            max_replicas: placement.max_replicas,
        }
    }
}

impl From<NetworkAttachmentConfig<'_>> for swarmkit::NetworkAttachmentConfig {
    fn from(network: NetworkAttachmentConfig) -> swarmkit::NetworkAttachmentConfig {
        swarmkit::NetworkAttachmentConfig {
            target: network.target.into(),
            aliases: network.aliases.into(),
            addresses: Vec::new(),
            driver_attachment_opts: network.driver_opts.into_owned(),
        }
    }
}
