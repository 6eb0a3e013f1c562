//! The nested parts of SwarmKit's objects that many crates read.

use crate::swarmkit::{
    ContainerSpec, Node, Service, ServiceSpec, Task, TaskSpec, node_status::State,
    task_spec::Runtime,
};

impl TaskSpec {
    /// `None` if the task runs no container.
    pub fn container(&self) -> Option<&ContainerSpec> {
        if let Runtime::Container(spec) = self.runtime.as_ref()? { Some(spec) } else { None }
    }

    /// Returns the container spec for modification, or `None` if the task runs no container.
    pub fn container_mut(&mut self) -> Option<&mut ContainerSpec> {
        if let Runtime::Container(spec) = self.runtime.as_mut()? { Some(spec) } else { None }
    }
}

impl ServiceSpec {
    /// Returns the container spec of the service's tasks.
    pub fn container(&self) -> Option<&ContainerSpec> {
        self.task.as_ref()?.container()
    }

    /// Returns the container spec of the service's tasks for modification.
    pub fn container_mut(&mut self) -> Option<&mut ContainerSpec> {
        self.task.as_mut()?.container_mut()
    }
}

impl Service {
    /// Returns the spec that the service's next task gets.
    pub fn task_spec(&self) -> Option<&TaskSpec> {
        self.spec.as_ref()?.task.as_deref()
    }
}

impl Task {
    /// Returns the container spec of the task.
    pub fn container(&self) -> Option<&ContainerSpec> {
        self.spec.as_ref()?.container()
    }
}

impl Node {
    /// Whether its state is `Ready`.
    pub fn is_ready(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.state() == State::Ready)
    }
}
