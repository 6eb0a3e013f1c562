//! Checks what a task gives its container, whichever spec the task was created from.

use skep_objects::{
    labels::{API_ROLE, STACK},
    network::is_ingress,
};
use skep_proto::{
    pairing::mounts_docker_socket,
    swarmkit::{Annotations, NetworkAttachmentConfig, Resources, ServiceSpec, Task},
};

use super::Checker;
use crate::{Refusal, policy::Exception};

impl Checker<'_> {
    /// Checks that a deployer of the stack could start this task.
    pub(crate) fn task(&self, task: &Task) -> Result<(), Refusal> {
        let spec = effective_spec(task);
        self.service(Some(&spec), &spec)
    }

    /// Returns the exceptions that this task needs and the stack lacks.
    pub(crate) fn missing_for_task(&self, task: &Task) -> Vec<Exception> {
        let spec = effective_spec(task);
        self.service_fields(Some(&spec), &spec);
        self.missing.take().into_iter().map(|missing| missing.exception).collect()
    }
}

/// Most labels, the placement and the resources only concern who deploys the task.
fn effective_spec(task: &Task) -> ServiceSpec {
    let Annotations { name, mut labels, .. } = task.service_annotations.clone().unwrap_or_default();
    let has_socket = task.spec.as_deref().is_some_and(mounts_docker_socket);
    labels.retain(|key, _| key == STACK || key == API_ROLE && has_socket);
    let mut spec = task.spec.clone();
    if let Some(task_spec) = &mut spec {
        task_spec.placement = None;
        // A policy may require limits.
        let limits = task_spec.resources.take().and_then(|resources| resources.limits);
        task_spec.resources.get_or_insert_default().limits =
            limits.map(|limits| Resources { generic: Vec::new(), ..limits });
        if task_spec.networks.is_empty() {
            // Old clients name the networks outside of the task's spec.
            let networks =
                task.networks.iter().filter_map(|attachment| attachment.network.as_deref());
            task_spec.networks = networks
                .filter(|network| !is_ingress(network))
                .map(|network| NetworkAttachmentConfig {
                    target: network.id.clone(),
                    ..Default::default()
                })
                .collect();
        }
    }
    ServiceSpec {
        annotations: Some(Annotations { name, labels, ..Default::default() }),
        task: spec,
        ..Default::default()
    }
}
