//! The names of the labels of services, and their values as text. [`crate::settings`] parses them.

use skep_input::InvalidValue;
use skep_proto::swarmkit::{Service, ServiceSpec};

pub use crate::settings::names::*;

/// The stack that a service belongs to.
pub const STACK: &str = "com.docker.stack.namespace";
/// The label of the volumes that `docker compose` creates.
pub const COMPOSE_PROJECT: &str = "com.docker.compose.project";
/// A label of containers of `skep up`. It changes with the project's files in their volumes, so
/// that the service restarts. Older managers would refuse it with the prefix of settings.
pub const FILES_DIGEST: &str = "org.skep.files";
/// A label of containers of `skep up`: the names of the service that lead to the container itself.
pub const OWN_NAMES: &str = "org.skep.own-names";
/// A label of services of `skep up`; see [`crate::task::host_names`].
pub const HOST_NAMES: &str = "org.skep.host-names";
/// A label of services of `skep up`: the fixed addresses of the project on their networks, with
/// commas; see [`crate::network::fixed_addresses::reserved`].
pub const RESERVED_ADDRESSES: &str = "org.skep.reserved-addresses";
/// A label that the leader gives a service with its first volume; see [`crate::volumes::sticky`].
pub const STICKY_BY_DEFAULT: &str = "org.skep.sticky";
/// A label of services of `skep up --in-place`: the project's folder. Backups cover its mounts.
pub const PROJECT_FOLDER: &str = "org.skep.folder";
/// A label of services of `skep up` that have no `restart`, and do not look like servers.
pub const RUNS_ONCE: &str = "org.skep.runs-once";
/// A label of services that `skep up` has adapted to a swarm without IPVS. Its value lists the
/// published ports that it has changed to host mode, with commas.
pub const WITHOUT_IPVS: &str = "org.skep.without-ipvs";

/// A label with a wrong value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidLabel {
    /// The name of the label.
    pub label: &'static str,
    /// The explanation for the user, which says what to write instead.
    pub why: String,
}

impl InvalidLabel {
    /// An error for this label.
    pub fn new(label: &'static str, why: impl Into<String>) -> InvalidLabel {
        InvalidLabel { label, why: why.into() }
    }
}

impl std::fmt::Display for InvalidLabel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "label {}: {}", self.label, self.why)
    }
}

impl std::error::Error for InvalidLabel {}

/// Returns the trimmed value of a service label.
pub fn text<'s>(spec: &'s ServiceSpec, label: &str) -> Option<&'s str> {
    spec.annotations.as_ref()?.labels.get(label).map(|text| text.trim())
}

/// Whether the service has the label.
pub fn has(service: &Service, label: &str) -> bool {
    service.spec.as_ref().is_some_and(|spec| text(spec, label).is_some())
}

/// Copies a label from one spec to another that does not have it.
pub fn copy_if_absent(from: &ServiceSpec, to: &mut ServiceSpec, label: &str) {
    if let Some(value) = from.annotations.as_ref().and_then(|all| all.labels.get(label)) {
        let labels = &mut to.annotations.get_or_insert_default().labels;
        labels.entry(label.to_owned()).or_insert_with(|| value.clone());
    }
}

/// Returns the name of the stack that the service belongs to.
pub fn stack(service: &Service) -> Option<&str> {
    text(service.spec.as_ref()?, STACK)
}

/// Parses a label that is not in the table of settings, such as one of swarm-cronjob.
pub fn read<T>(
    spec: &ServiceSpec,
    label: &'static str,
    parse: impl FnOnce(&str) -> Result<T, InvalidValue>,
) -> Result<Option<T>, InvalidLabel> {
    let value = text(spec, label).map(parse).transpose();
    value.map_err(|why| InvalidLabel::new(label, why.to_string()))
}

/// Parses a switch, in the spellings of YAML and of Go.
pub fn boolean(text: &str) -> Result<bool, InvalidValue> {
    let is = |words: [&str; 4]| words.iter().any(|word| text.trim().eq_ignore_ascii_case(word));
    if is(["true", "yes", "on", "1"]) {
        Ok(true)
    } else if is(["false", "no", "off", "0"]) {
        Ok(false)
    } else {
        Err(InvalidValue::new("write true or false"))
    }
}
