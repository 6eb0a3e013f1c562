//! A plugin of the engine, as a task that runs one has it.

use prost::Message as _;
use serde::{Deserialize, Serialize};
use skep_proto::{
    engine::{PluginPrivilege, PluginSpec},
    prost_types::Any,
    swarmkit::GenericRuntimeSpec,
};

use super::is_empty;

/// The kind under which a plugin is stored.
pub const PLUGIN: &str = "plugin";
/// The type URL of the payload, as the stock engine writes it.
const PLUGIN_URL: &str = "types.docker.com/RuntimePlugin";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RuntimeSpec {
    #[serde(skip_serializing_if = "is_empty")]
    pub name: String,
    #[serde(skip_serializing_if = "is_empty")]
    pub remote: String,
    #[serde(skip_serializing_if = "is_empty")]
    pub privileges: Vec<RuntimePrivilege>,
    #[serde(skip_serializing_if = "is_empty")]
    pub disabled: bool,
    #[serde(skip_serializing_if = "is_empty")]
    pub env: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RuntimePrivilege {
    #[serde(skip_serializing_if = "is_empty")]
    pub name: String,
    #[serde(skip_serializing_if = "is_empty")]
    pub description: String,
    #[serde(skip_serializing_if = "is_empty")]
    pub value: Vec<String>,
}

impl RuntimeSpec {
    /// Returns the plugin of a task, or `None` for other runtimes, whose payload is opaque.
    pub(super) fn of(spec: &GenericRuntimeSpec) -> Option<RuntimeSpec> {
        let payload = spec.payload.as_ref().filter(|_| spec.kind == PLUGIN)?;
        let plugin = PluginSpec::decode(payload.value.as_slice()).ok()?;
        let privilege = |privilege: PluginPrivilege| RuntimePrivilege {
            name: privilege.name,
            description: privilege.description,
            value: privilege.value,
        };
        Some(RuntimeSpec {
            name: plugin.name,
            remote: plugin.remote,
            privileges: plugin.privileges.into_iter().map(privilege).collect(),
            disabled: plugin.disabled,
            env: plugin.env,
        })
    }
}

impl From<RuntimeSpec> for GenericRuntimeSpec {
    fn from(plugin: RuntimeSpec) -> GenericRuntimeSpec {
        let privilege = |privilege: RuntimePrivilege| PluginPrivilege {
            name: privilege.name,
            description: privilege.description,
            value: privilege.value,
        };
        let plugin = PluginSpec {
            name: plugin.name,
            remote: plugin.remote,
            privileges: plugin.privileges.into_iter().map(privilege).collect(),
            disabled: plugin.disabled,
            env: plugin.env,
        };
        let payload = Any { type_url: PLUGIN_URL.to_owned(), value: plugin.encode_to_vec() };
        GenericRuntimeSpec { kind: PLUGIN.to_owned(), payload: Some(payload) }
    }
}
