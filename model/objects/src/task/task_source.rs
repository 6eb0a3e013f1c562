//! The one spec of a service that a task is made from.

use skep_proto::swarmkit::{Service, ServiceSpec, Task, Version};

/// The current or the previous spec of a service, with its version.
///
/// Access control checks each spec as a whole, and its labels limit what its containers get. So a
/// task must take everything from one spec. This type only selects a spec; it cannot combine two.
#[derive(Clone, Copy, Debug)]
pub struct TaskSource<'a> {
    service: &'a Service,
    is_previous: bool,
}

impl<'a> TaskSource<'a> {
    /// Selects the service's current spec.
    pub fn current(service: &'a Service) -> TaskSource<'a> {
        TaskSource { service, is_previous: false }
    }

    /// Selects the service's previous spec, which is the stable one during a canary update.
    pub fn previous(service: &'a Service) -> TaskSource<'a> {
        TaskSource { service, is_previous: true }
    }

    /// Selects the previous spec if the task was made from it, and otherwise the current one.
    pub fn of_task(service: &'a Service, task: &Task) -> TaskSource<'a> {
        let is_previous = service.previous_spec.is_some()
            && task.spec_version != service.spec_version
            && task.spec_version == service.previous_spec_version;
        TaskSource { service, is_previous }
    }

    /// Returns the service that the spec belongs to.
    pub fn service(self) -> &'a Service {
        self.service
    }

    /// Returns the selected spec.
    pub fn spec(self) -> Option<&'a ServiceSpec> {
        if self.is_previous { &self.service.previous_spec } else { &self.service.spec }.as_ref()
    }

    /// Returns the version of the selected spec.
    pub fn version(self) -> Option<Version> {
        if self.is_previous {
            self.service.previous_spec_version
        } else {
            self.service.spec_version
        }
    }

    /// Whether the previous spec is selected.
    pub fn is_previous(self) -> bool {
        self.is_previous
    }
}
