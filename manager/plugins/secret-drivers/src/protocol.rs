//! The request to a secret driver, and its response. Pure.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_objects::{names, node::plugins::SECRET_BYTES};
use skep_plugin_client::error_line;
use skep_proto::swarmkit::{EndpointSpec, Secret, Task};
use skep_store::Object as _;
use tonic::Status;
use zeroize::Zeroizing;

pub const GET_SECRET: &str = "/SecretProvider.GetSecret";

/// Why a driver gave no value for a secret. No variant quotes a value.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DriverError {
    #[error("{}", error_line(.0))]
    Failed(String),
    #[error("the request timed out")]
    TimedOut,
    #[error("its response is not JSON with a Value in base64")]
    Malformed,
    #[error("its value has {0} bytes; it must have at least 1, and less than {SECRET_BYTES}")]
    Size(usize),
}

impl From<Status> for DriverError {
    fn from(status: Status) -> DriverError {
        DriverError::Failed(status.message().to_owned())
    }
}

pub fn request(secret: &Secret, task: &Task) -> Bytes {
    let secret = secret.annotations().cloned().unwrap_or_default();
    let service = task.service_annotations.clone().unwrap_or_default();
    let container = task.container();
    let endpoint = task.endpoint.as_ref().and_then(|endpoint| endpoint.spec.as_ref());
    let mut fields = without_empty(json!({
        "SecretName": secret.name,
        "SecretLabels": secret.labels,
        "ServiceHostname": container.map(|container| &container.hostname),
        "ServiceID": task.service_id,
        "ServiceName": service.name,
        "ServiceLabels": service.labels,
        "TaskID": task.id,
        "TaskName": format!("{}.{}", names::task(task), task.id),
        "TaskImage": container.map(|container| &container.image),
        "NodeID": task.node_id,
    }));
    if let Some(endpoint) = endpoint {
        fields["ServiceEndpointSpec"] = endpoint_spec(endpoint);
    }
    fields.to_string().into()
}

fn endpoint_spec(spec: &EndpointSpec) -> Value {
    let ports = spec.ports.iter().map(|port| {
        without_empty(json!({
            "Name": port.name,
            "Protocol": port.protocol,
            "TargetPort": port.target_port,
            "PublishedPort": port.published_port,
            "PublishMode": port.publish_mode,
        }))
    });
    without_empty(json!({ "Mode": spec.mode, "Ports": Vec::from_iter(ports) }))
}

/// Stock managers leave out empty fields.
fn without_empty(mut object: Value) -> Value {
    let empty = [json!(null), json!(0), json!(""), json!([]), json!({})];
    if let Value::Object(fields) = &mut object {
        fields.retain(|_, value| !empty.contains(value));
    }
    object
}

/// `DoNotReuse` does not matter: no value is used for two tasks.
#[derive(Deserialize)]
struct Response {
    #[serde(alias = "Value")]
    value: Option<String>,
    #[serde(alias = "Err")]
    err: Option<String>,
}

pub fn value(response: &[u8]) -> Result<Bytes, DriverError> {
    let Response { value, err } =
        serde_json::from_slice(response).map_err(|_| DriverError::Malformed)?;
    let mut text = Zeroizing::new(value.unwrap_or_default());
    if let Some(error) = err.filter(|error| !error.is_empty()) {
        return Err(DriverError::Failed(error));
    }
    text.retain(|one| !matches!(one, '\r' | '\n'));
    let value = Zeroizing::new(BASE64_STANDARD.decode(&text).map_err(|_| DriverError::Malformed)?);
    if !(1..SECRET_BYTES).contains(&value.len()) {
        return Err(DriverError::Size(value.len()));
    }
    Ok(Bytes::from_owner(value))
}

/// Builds the secret as a node gets it, with the ID `SECRET.TASK`. An engine looks for this ID
/// before the plain one.
pub fn for_task(secret: &Secret, task: &Task, value: Bytes) -> Secret {
    let id = format!("{}.{}", secret.id, task.id);
    let mut of_task = Secret { id, internal: true, ..secret.clone() };
    of_task.spec.get_or_insert_default().data = value;
    of_task
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_a_value_or_says_why_not() {
        let large = format!(r#"{{"Value":"{}"}}"#, BASE64_STANDARD.encode(vec![1; SECRET_BYTES]));
        for (response, expected) in [
            (r#"{"Value":"b25l","Err":"","DoNotReuse":true}"#, Ok("one".into())),
            (r#"{"value":"b2\n5l\n","err":null}"#, Ok("one".into())),
            (r#"{"Value":"b25l","Err":"sealed"}"#, Err(DriverError::Failed("sealed".into()))),
            (r#"{"Value":"plain text"}"#, Err(DriverError::Malformed)),
            ("plain text", Err(DriverError::Malformed)),
            ("{}", Err(DriverError::Size(0))),
            (&large, Err(DriverError::Size(SECRET_BYTES))),
        ] {
            assert_eq!(value(response.as_bytes()), expected, "{response:.60}");
        }
    }
}
