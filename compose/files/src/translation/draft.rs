//! A service while it is translated.

use std::{collections::BTreeMap, path::Path};

use skep_objects::{
    labels::{self, AUTOSCALE_MAX},
    task::holder::Fields,
    volumes::spec_name,
};
use skep_proto::swarmkit::{
    ContainerSpec, Mount, ServiceSpec, TaskSpec, service_spec::Mode, task_spec::Runtime,
};

use crate::{Condition, Dependency, Service, forms::Entry};

/// The parts of a spec, taken apart for changes.
pub struct Draft<'t> {
    /// The name in the file.
    pub key: &'t str,
    pub entry: Entry<'t>,
    pub spec: ServiceSpec,
    pub task: TaskSpec,
    pub container: ContainerSpec,
    pub mounts: Vec<Mounted<'t>>,
    after: Vec<Dependency>,
}

/// A mount, and where the file asks for it.
#[derive(Clone)]
pub struct Mounted<'t> {
    pub mount: Mount,
    pub entry: Entry<'t>,
}

impl<'t> Draft<'t> {
    pub fn new(key: &'t str, entry: Entry<'t>, service: Service) -> Draft<'t> {
        let Service { mut spec, after } = service;
        let mut task = spec.task.take().as_deref().cloned().unwrap_or_default();
        let mut container = match task.runtime.take() {
            Some(Runtime::Container(container)) => container,
            _ => ContainerSpec::default(),
        };
        // The mounts of `volumes` come first, in their order.
        let mut items = entry.get("volumes").and_then(|all| all.items().ok()).into_iter().flatten();
        let mounted =
            |mount| Mounted { mount, entry: items.next().unwrap_or_else(|| entry.clone()) };
        let mounts = std::mem::take(&mut container.mounts).into_iter().map(mounted).collect();
        Draft { key, entry, spec, task, container, mounts, after }
    }

    /// Returns the service's name in the swarm.
    pub fn name(&self) -> &str {
        spec_name(&self.spec)
    }

    pub fn label(&self, name: &str) -> Option<&str> {
        labels::text(&self.spec, name)
    }

    pub fn labels(&mut self) -> &mut BTreeMap<String, String> {
        &mut self.spec.annotations.get_or_insert_default().labels
    }

    /// Returns whether the service has at most one task, apart from updates: at most one replica
    /// and no autoscaling, or a replicated job with at most one completion.
    pub fn is_single(&self) -> bool {
        match self.spec.mode {
            Some(Mode::Replicated(mode)) => {
                mode.replicas <= 1 && self.label(AUTOSCALE_MAX).is_none()
            }
            Some(Mode::ReplicatedJob(job)) => job.total_completions <= 1,
            _ => false,
        }
    }

    /// Returns the name of the service whose network it joins.
    pub fn network_of(&self) -> Option<String> {
        Fields::checked(&self.container).ok()??.network_of
    }

    pub fn has_mount_at(&self, target: &Path) -> bool {
        self.mounts.iter().any(|mounted| Path::new(&mounted.mount.target) == target)
    }

    /// Starts the service after another, unless `depends_on` says how.
    pub fn start_after(&mut self, service: &str) {
        if service != self.name() && self.after.iter().all(|after| after.service != service) {
            self.after.push(Dependency::required(service.to_owned(), Condition::Started));
        }
    }

    pub fn into_service(self) -> Service {
        let Draft { mut spec, mut task, mut container, mounts, after, .. } = self;
        container.mounts = mounts.into_iter().map(|mounted| mounted.mount).collect();
        task.runtime = Some(Runtime::Container(container));
        spec.task = Some(task.into());
        Service { spec, after }
    }
}
