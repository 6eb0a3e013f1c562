//! The answers of a Docker Engine, with the fields that Skep reads. Each key is spelled here once.
//!
//! A field that is missing or `null` has its default, because engines differ in what they leave
//! out. Unknown fields are dropped, so code that passes an answer on keeps its JSON.
//!
//! The holder uses this crate, so it has no dependency apart from serde.

#![forbid(unsafe_code)]

/// Declares structs with public fields whose keys are in this case. Another key follows the
/// field's name.
macro_rules! answers {
    ($case:literal; $($(#[$meta:meta])* struct $name:ident {
        $($(#[$field_meta:meta])* $field:ident $($key:literal)?: $kind:ty,)*
    })*) => {$(
        #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
        #[serde(default, rename_all = $case)]
        $(#[$meta])*
        pub struct $name {
            $(
                $(#[$field_meta])*
                #[serde(deserialize_with = "crate::or_default" $(, rename = $key)?)]
                pub $field: $kind,
            )*
        }
    )*};
}

mod container;
pub mod holder;
mod network;
mod system;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use serde_json::Value;

pub use self::{container::*, network::*, system::*};

/// The label that an engine gives the container of a task, with the task's ID.
pub const TASK_LABEL: &str = "com.docker.swarm.task.id";
/// The label of such a container with the ID of its service.
pub const SERVICE_ID_LABEL: &str = "com.docker.swarm.service.id";
/// The label of such a container with the name of its service.
pub const SERVICE_NAME_LABEL: &str = "com.docker.swarm.service.name";

/// Labels, options and the like.
pub type Labels = BTreeMap<String, String>;

/// Returns whether the text has the form of the IDs that an engine generates for containers, execs
/// and anonymous volumes.
pub fn is_generated_id(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Reads JSON as an answer. What does not fit the type gives the default.
pub fn typed<T: DeserializeOwned + Default>(json: &Value) -> T {
    T::deserialize(json).unwrap_or_default()
}

fn or_default<'j, D: Deserializer<'j>, T: Deserialize<'j> + Default>(
    json: D,
) -> Result<T, D::Error> {
    Option::deserialize(json).map(Option::unwrap_or_default)
}
