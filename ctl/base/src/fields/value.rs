//! Values of JSON objects by their paths.

use serde_json::Value;

use super::error::FieldsError;

/// Fields that an object has only when there is something to say: they are empty elsewhere, and no
/// mistake.
const SOMETIMES: &[&str] = &[
    "Created",
    "CreatedAt",
    "GenericResources",
    "JobIteration",
    "JobStatus",
    "ManagerStatus",
    "NetworksAttachments",
    "NodeID",
    "PreviousSpec",
    "ServiceStatus",
    "Slot",
    "UpdateStatus",
    "UpdatedAt",
];

/// Looks up the value at `path`, ignoring case. The first segment must be a known field. A later
/// segment that is absent gives null, because empty fields are omitted.
pub fn look_up<'v>(object: &'v Value, path: &[String]) -> Result<&'v Value, FieldsError> {
    let mut value = object;
    for (depth, name) in path.iter().enumerate() {
        let fields = value.as_object();
        let found = fields.and_then(|f| f.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)));
        match found {
            Some((_, inner)) => value = inner,
            None if depth > 0 || SOMETIMES.iter().any(|s| s.eq_ignore_ascii_case(name)) => {
                return Ok(&Value::Null);
            }
            None => {
                let known = fields.map(|f| f.keys().cloned().collect::<Vec<_>>().join(", "));
                return Err(FieldsError::Unknown {
                    name: name.clone(),
                    known: known.unwrap_or_default(),
                });
            }
        }
    }
    Ok(value)
}

/// Formats a value for display: strings without quotes, null as empty text, and the rest as JSON.
pub fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}
