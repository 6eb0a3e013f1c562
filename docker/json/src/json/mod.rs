//! Reads JSON as Go's `encoding/json` does, since clients of Docker's API rely on it.
//!
//! - A key matches a field whatever its case. Of two keys for one field the last counts.
//! - `null` is the same as nothing: the field keeps its default, and in a list it stands for an
//!   empty element.
//! - Keys without a field are ignored.
//! - Numbers must be written as the type has them: 1.0 is no integer.
//!
//! Types need to know nothing of it, except that `#[serde(default)]` says which fields may be
//! absent. What is read is as deep as the type, whatever the depth of the text.

mod error;
mod value;

use serde::{Deserialize, de::DeserializeOwned};
use serde_json::value::RawValue;

pub use error::JsonError;
use value::{Location, Value};

/// Reads a value from JSON.
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, JsonError> {
    let text = String::from_utf8_lossy(bytes);
    let mut document = serde_json::Deserializer::from_str(&text);
    let value = <&RawValue>::deserialize(&mut document);
    let value = value.map_err(|error| JsonError::syntax(&text, &error))?;
    document.end().map_err(|_| JsonError::Trailing)?;
    T::deserialize(Value { json: value.get(), location: &Location::Root })
}

#[cfg(test)]
mod tests;
