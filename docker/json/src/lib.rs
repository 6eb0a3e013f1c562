//! The objects of a swarm as Docker's API has them in JSON.
//!
//! Each type has the name and the fields of Docker's own, in its order, and leaves out what Docker
//! leaves out. Those that clients send serve both directions: `From<&message>` makes what is
//! answered, and `TryFrom` makes the message of what was sent. Shapes borrow from the messages that
//! they are made of. Fields that are newer than version 1.41 of the API say so;
//! [`ServiceSpec::for_version`] drops them.
//!
//! `inspect` has what `skep … inspect` prints: these shapes, with more in them. `json` reads JSON
//! as Go does, which clients rely on. `image` parses image references, and `time_arg` the values of
//! `--since` and `--until`.

#![forbid(unsafe_code)]

mod container;
mod defaults;
mod endpoint;
mod error;
pub mod image;
pub mod inspect;
pub mod json;
mod mount;
pub mod nameserver;
mod network;
mod network_status;
mod node;
mod payload;
mod plugin;
mod privileges;
mod resources;
mod service;
mod shared;
mod swarm;
mod task;
mod task_spec;
#[cfg(test)]
mod tests;
pub mod time;
pub mod time_arg;
mod version;
mod volume;
pub mod words;

use std::{borrow::Cow, collections::BTreeMap};

use serde::{Deserialize, Serialize};
use skep_proto::{prost_types::Duration, swarmkit};

pub use container::*;
pub use defaults::with_defaults;
pub use endpoint::*;
pub use error::SpecError;
pub use mount::*;
pub use network::*;
pub use network_status::network_status_of;
pub use node::*;
pub use payload::*;
pub use plugin::*;
pub use privileges::*;
pub use resources::*;
pub use service::*;
pub use shared::{Shared, TaskShapes};
pub use swarm::*;
pub use task::*;
pub use task_spec::*;
pub use volume::*;

/// A string that is borrowed from a message or owned.
pub type Text<'a> = Cow<'a, str>;
/// A list of strings.
pub type Texts<'a> = Cow<'a, [String]>;
/// Labels, options and the like.
pub type Pairs<'a> = Cow<'a, BTreeMap<String, String>>;

/// Whether a field is left out, as Go leaves it out with `omitempty`.
fn is_empty<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// An object without fields, such as Docker's GlobalService and GlobalJob. Only its presence
/// matters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Empty {}

/// The version of an object, which an update has to name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Version {
    #[serde(skip_serializing_if = "is_empty")]
    pub index: u64,
}

impl From<Option<swarmkit::Version>> for Version {
    fn from(version: Option<swarmkit::Version>) -> Version {
        Version { index: version.unwrap_or_default().index }
    }
}

/// The metadata of every object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Meta {
    pub version: Version,
    pub created_at: time::Time,
    pub updated_at: time::Time,
}

impl From<Option<swarmkit::Meta>> for Meta {
    fn from(meta: Option<swarmkit::Meta>) -> Meta {
        let meta = meta.unwrap_or_default();
        Meta {
            version: meta.version.into(),
            created_at: meta.created_at.into(),
            updated_at: meta.updated_at.into(),
        }
    }
}

/// A driver with its options.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Driver<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub name: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub options: Pairs<'a>,
}

impl<'a> From<&'a swarmkit::Driver> for Driver<'a> {
    fn from(driver: &'a swarmkit::Driver) -> Driver<'a> {
        Driver { name: (&driver.name).into(), options: Cow::Borrowed(&driver.options) }
    }
}

impl From<Driver<'_>> for swarmkit::Driver {
    fn from(driver: Driver) -> swarmkit::Driver {
        swarmkit::Driver { name: driver.name.into(), options: driver.options.into_owned() }
    }
}

/// Borrows a message's map of keys and values.
fn pairs(pairs: &BTreeMap<String, String>) -> Pairs<'_> {
    Cow::Borrowed(pairs)
}

/// Returns the name and the labels of an object, which Docker has beside the other fields of its
/// spec.
fn annotated(annotations: Option<&swarmkit::Annotations>) -> (Text<'_>, Pairs<'_>) {
    annotations
        .map(|annotations| ((&annotations.name).into(), pairs(&annotations.labels)))
        .unwrap_or_default()
}

fn annotations(name: Text<'_>, labels: Pairs<'_>) -> swarmkit::Annotations {
    swarmkit::Annotations { name: name.into(), labels: labels.into_owned(), ..Default::default() }
}

const NANOSECONDS: i64 = 1_000_000_000;

/// Nanoseconds, as Go's durations are written in JSON.
fn nanoseconds(duration: &Duration) -> i64 {
    duration.seconds.saturating_mul(NANOSECONDS).saturating_add(duration.nanos.into())
}

/// Converts nanoseconds to a duration.
fn duration(nanoseconds: i64) -> Duration {
    // The remainder is smaller than a second.
    let nanos = i32::try_from(nanoseconds % NANOSECONDS).unwrap_or_default();
    Duration { seconds: nanoseconds / NANOSECONDS, nanos }
}

/// Bytes, which are base64 in JSON.
mod base64 {
    use ::base64::{DecodeError, Engine as _, display::Base64Display, prelude::BASE64_STANDARD};
    use prost::bytes::Bytes;
    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};

    pub fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&Base64Display::new(bytes, &BASE64_STANDARD))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        // Line breaks are skipped, as by Go.
        let text = String::deserialize(deserializer)?.replace(['\r', '\n'], "");
        let decoded = BASE64_STANDARD.decode(&text).map(Bytes::from);
        decoded.map_err(|error| {
            let place = match error {
                DecodeError::InvalidByte(place, _)
                | DecodeError::InvalidLastSymbol { offset: place, .. } => place,
                // The start of the incomplete group of four characters.
                DecodeError::InvalidLength(_) | DecodeError::InvalidPadding => text.len() & !3,
            };
            D::Error::custom(format_args!("illegal base64 data at input byte {place}"))
        })
    }
}
