//! In a start-first update of a service behind a proxy, the new task replaces the old one only when
//! it accepts connections.
//!
//! 1. The orchestrator gives the new task a label, and treats it as starting while it has that.
//! 2. The leader connects to the task from a proxy, and removes the label when that succeeds.
//! 3. The task then gets visitors, and the old one leaves.

use std::collections::BTreeSet;

use skep_proto::swarmkit::{ServiceSpec, Task, TaskState};

use crate::{https, task::state};

/// Label of such a task. Its value is empty, or says why the task has been waiting for long.
pub const AWAITS_PORT_LABEL: &str = "skep.awaits-port";

/// Returns the container ports to which a proxy sends requests.
pub fn ports(spec: &ServiceSpec) -> BTreeSet<u16> {
    if https::is_routed(spec) {
        return https::sites(spec).iter().map(|site| site.port(spec)).collect();
    }
    let labels = spec.annotations.iter().flat_map(|annotations| &annotations.labels);
    let of_traefik = labels.filter(|(key, _)| {
        let key = key.to_ascii_lowercase();
        key.starts_with("traefik.http.services.") && key.ends_with(".loadbalancer.server.port")
    });
    let ports = of_traefik.filter_map(|(_, port)| port.trim().parse().ok());
    ports.filter(|_| !https::is_disabled(spec)).collect()
}

/// Lets a new task wait, if a proxy sends requests to its service.
pub fn mark(task: &mut Task, spec: &ServiceSpec) {
    if !ports(spec).is_empty() {
        let labels = &mut task.annotations.get_or_insert_default().labels;
        labels.insert(AWAITS_PORT_LABEL.to_owned(), String::new());
    }
}

/// Returns the value of the label that names the port that a running task is waiting for.
pub fn awaited_port(task: &Task) -> Option<&str> {
    let value = task.annotations.as_ref()?.labels.get(AWAITS_PORT_LABEL)?;
    (state(task) == TaskState::Running as i32).then_some(value)
}

/// Whether the task runs, and is not waiting for its port.
pub fn is_ready(task: &Task) -> bool {
    state(task) == TaskState::Running as i32 && awaited_port(task).is_none()
}
