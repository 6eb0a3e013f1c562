//! Tasks.

use serde::Serialize;
use skep_proto::swarmkit::{self, TaskState, task_status::RuntimeStatus};

use super::{
    AttachedNetwork, GenericResource, Meta, Pairs, PortConfig, Shared, TaskSpec, Text, Texts,
    Version, annotated, is_empty, time::Time, words,
};

/// A task. For a list of tasks, use `TaskShapes`.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Task<'a> {
    #[serde(rename = "ID")]
    pub id: Text<'a>,
    #[serde(flatten)]
    pub meta: Meta,
    #[serde(skip_serializing_if = "is_empty")]
    pub name: Text<'a>,
    pub labels: Pairs<'a>,
    pub spec: Shared<TaskSpec<'a>>,
    #[serde(rename = "ServiceID", skip_serializing_if = "is_empty")]
    pub service_id: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub slot: u64,
    #[serde(rename = "NodeID", skip_serializing_if = "is_empty")]
    pub node_id: Text<'a>,
    pub status: TaskStatus<'a>,
    pub desired_state: Text<'a>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub networks_attachments: Vec<NetworkAttachment<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub generic_resources: Vec<GenericResource<'a>>,
    /// Since 1.41.
    #[serde(skip_serializing_if = "is_empty")]
    pub job_iteration: Option<Version>,
    /// Since 1.42.
    #[serde(skip_serializing_if = "is_empty")]
    pub volumes: Vec<VolumeAttachment<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct TaskStatus<'a> {
    pub timestamp: Time,
    pub state: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub message: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub err: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub container_status: Option<ContainerStatus<'a>>,
    pub port_status: PortStatus<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ContainerStatus<'a> {
    #[serde(rename = "ContainerID")]
    pub container_id: Text<'a>,
    #[serde(rename = "PID")]
    pub pid: i32,
    #[serde(rename = "ExitCode")]
    pub exit_code: i32,
}

/// The ports of the task's node that are published for it.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct PortStatus<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub ports: Vec<PortConfig<'a>>,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NetworkAttachment<'a> {
    pub network: Shared<AttachedNetwork<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub addresses: Texts<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeAttachment<'a> {
    #[serde(rename = "ID", skip_serializing_if = "is_empty")]
    pub id: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub source: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub target: Text<'a>,
}

impl<'a> From<&'a swarmkit::Task> for Task<'a> {
    fn from(task: &'a swarmkit::Task) -> Task<'a> {
        let spec = task.spec.as_deref().map(TaskSpec::from).unwrap_or_default();
        let attachments = task.networks.iter().map(NetworkAttachment::from).collect();
        Task::new(task, spec.into(), attachments)
    }
}

impl<'a> Task<'a> {
    /// Converts a task, given the spec and the networks that it shares with other tasks.
    pub(super) fn new(
        task: &'a swarmkit::Task,
        spec: Shared<TaskSpec<'a>>,
        networks_attachments: Vec<NetworkAttachment<'a>>,
    ) -> Task<'a> {
        let (name, labels) = annotated(task.annotations.as_ref());
        let volume = |attachment: &'a swarmkit::VolumeAttachment| VolumeAttachment {
            id: (&attachment.id).into(),
            source: (&attachment.source).into(),
            target: (&attachment.target).into(),
        };
        let resources = &task.assigned_generic_resources;

        Task {
            id: (&task.id).into(),
            meta: task.meta.into(),
            name,
            labels,
            spec,
            service_id: (&task.service_id).into(),
            slot: task.slot,
            node_id: (&task.node_id).into(),
            status: task.status.as_ref().map(TaskStatus::from).unwrap_or_else(|| TaskStatus {
                state: words::task_state(TaskState::New).into(),
                ..TaskStatus::default()
            }),
            desired_state: words::task_state(task.desired_state()).into(),
            networks_attachments,
            generic_resources: resources.iter().map(GenericResource::from).collect(),
            job_iteration: task.job_iteration.map(|version| Some(version).into()),
            volumes: task.volumes.iter().map(volume).collect(),
        }
    }
}

impl<'a> From<&'a swarmkit::TaskStatus> for TaskStatus<'a> {
    fn from(status: &'a swarmkit::TaskStatus) -> TaskStatus<'a> {
        let container = |RuntimeStatus::Container(container): &'a RuntimeStatus| ContainerStatus {
            container_id: (&container.container_id).into(),
            pid: container.pid,
            exit_code: container.exit_code,
        };
        let ports = status.port_status.as_ref().map(|status| status.ports.as_slice());
        TaskStatus {
            timestamp: status.timestamp.into(),
            state: words::task_state(status.state()).into(),
            message: (&status.message).into(),
            err: (&status.err).into(),
            container_status: status.runtime_status.as_ref().map(container),
            port_status: PortStatus {
                ports: ports.unwrap_or_default().iter().map(PortConfig::from).collect(),
            },
        }
    }
}

impl<'a> From<&'a swarmkit::NetworkAttachment> for NetworkAttachment<'a> {
    fn from(attachment: &'a swarmkit::NetworkAttachment) -> NetworkAttachment<'a> {
        let network = attachment.network.as_deref().map(AttachedNetwork::from);
        NetworkAttachment {
            network: network.unwrap_or_default().into(),
            addresses: (&attachment.addresses).into(),
        }
    }
}
