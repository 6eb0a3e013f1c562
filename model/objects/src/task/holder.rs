//! The fields that a task cannot have, such as devices. The container of such a task runs a holder,
//! which creates the real container. `docker/holder/DECISIONS.md` has the design.

use std::time::Duration;

use serde_json::{Map, Value, json};
use skep_docker_types::{HostConfig, typed};
use skep_proto::{
    pairing::{self, HOLDER_LABEL},
    swarmkit::{ContainerSpec, Node, Service, Task, TaskSpec, task_status::RuntimeStatus},
};
use skep_store::{By, Tables};

use crate::{
    labels::InvalidLabel,
    node::has_no_engine,
    task::{
        containers::{is_running, tasks_of},
        created_at, is_alive,
    },
};

pub use skep_docker_types::holder::*;

/// What a holder gets beyond the grace period, because it stops the guests of its network first.
pub const EXTRA_STOP_TIME: Duration = Duration::from_secs(60);

/// The fields of the engine's `HostConfig` that the label may set.
const HOST_CONFIG_FIELDS: [&str; 10] = [
    "CgroupnsMode",
    "DeviceCgroupRules",
    "DeviceRequests",
    "Devices",
    "IpcMode",
    "PidMode",
    "Privileged",
    "Runtime",
    "UTSMode",
    "UsernsMode",
];
const NETWORK_OF: &str = "NetworkOf";

/// The value of the label: a JSON object with fields of `HostConfig`, and `NetworkOf`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    /// The fields as the engine's API has them.
    pub host_config: Map<String, Value>,
    /// The name of the service whose network the container joins.
    pub network_of: Option<String>,
}

impl Fields {
    /// Reads the label of a container spec. Returns `None` if it has none.
    pub fn checked(container: &ContainerSpec) -> Result<Option<Fields>, InvalidLabel> {
        let Some(text) = container.labels.get(LABEL) else { return Ok(None) };
        let invalid = || {
            let known = HOST_CONFIG_FIELDS.join(", ");
            let why = format!("write a JSON object with {known}, or a service in {NETWORK_OF}");
            InvalidLabel::new(LABEL, why)
        };
        let mut host_config: Map<String, Value> =
            serde_json::from_str(text).map_err(|_| invalid())?;
        let network_of = match host_config.remove(NETWORK_OF) {
            None => None,
            Some(Value::String(name)) if !name.is_empty() && !name.contains('/') => Some(name),
            Some(_) => return Err(invalid()),
        };
        if host_config.keys().any(|name| !HOST_CONFIG_FIELDS.contains(&name.as_str())) {
            return Err(invalid());
        }
        Ok(Some(Fields { host_config, network_of }))
    }

    /// Returns the fields of a task. A label that is invalid gives none.
    pub fn of(task: Option<&TaskSpec>) -> Option<Fields> {
        Fields::checked(task?.container()?).ok()?
    }

    /// Returns the value of the label.
    pub fn to_label(&self) -> String {
        let mut all = self.host_config.clone();
        all.extend(self.network_of.iter().map(|name| (NETWORK_OF.to_owned(), json!(name))));
        // Another order would be another spec, and restart the service.
        let mut all = Value::Object(all);
        all.sort_all_objects();
        all.to_string()
    }

    /// Returns the paths of its devices on the machine.
    pub fn device_paths(&self) -> impl Iterator<Item = String> + use<> {
        let devices = typed::<HostConfig>(&json!(self.host_config)).devices;
        devices.into_iter().map(|device| device.path_on_host)
    }
}

/// Whether a task with this spec needs a holder.
pub fn is_needed(task: Option<&TaskSpec>) -> bool {
    task.and_then(TaskSpec::container).is_some_and(|it| it.labels.contains_key(LABEL))
}

/// Returns the name of the service whose network this one uses.
pub fn owner_of(service: &Service) -> Option<String> {
    Fields::of(service.spec.as_ref()?.task.as_deref())?.network_of
}

/// Returns the name of a guest's owner, if the guest needs it and no task of it runs. The guest's
/// holder then waits without a container, although its task counts as running.
pub fn missing_owner(tables: &Tables, service: &Service) -> Option<String> {
    owner_of(service).filter(|name| {
        let owner = tables.find_one::<Service>(By::Name(name.clone()));
        !owner.is_some_and(|owner| tasks_of(tables, owner).any(is_running))
            && needs_owner(tasks_of(tables, service))
    })
}

/// Whether the newest of a guest's tasks is alive, or has ended without starting its container.
/// Otherwise the guest was stopped or has ended by itself, and an owner would not change that.
pub fn needs_owner<'t>(tasks: impl IntoIterator<Item = &'t Task>) -> bool {
    let Some(task) = tasks.into_iter().max_by_key(|task| created_at(task)) else { return false };
    let exit_code = match task.status.as_ref().and_then(|status| status.runtime_status.as_ref()) {
        Some(RuntimeStatus::Container(container)) => container.exit_code,
        None => 0,
    };
    is_alive(task) || exit_code == i32::from(EXIT_NOT_STARTED)
}

/// Whether the node has the holder's program. Also true for simulated workers, which run nothing.
pub fn runs_on(node: &Node) -> bool {
    has_no_engine(node.description.as_ref()) || pairing::label(node, HOLDER_LABEL).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_label_has_only_the_known_fields() {
        for (text, is_valid) in [
            ("{}", true),
            (r#"{"NetworkOf":"media_vpn","Privileged":true}"#, true),
            (r#"{"Binds":["/:/host"]}"#, false),
            (r#"{"NetworkOf":"../tasks"}"#, false),
            ("privileged", false),
        ] {
            let labels = [(LABEL.to_owned(), text.to_owned())].into();
            let fields = Fields::checked(&ContainerSpec { labels, ..Default::default() });
            let written = fields.ok().flatten().map(|fields| fields.to_label());
            assert_eq!(written.as_deref(), is_valid.then_some(text));
        }
    }
}
