//! Converts any protobuf message to JSON with every field that is set, for complete comparisons and
//! for debugging.

use std::sync::LazyLock;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, Value};
use serde_json::{Map, Value as Json};

/// Credentials: they stay out of every file and every output.
const SECRET_FIELDS: &[&str] = &["registry_auth", "signing_ca_key"];

/// The protobuf descriptors of all API messages.
pub static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(skep_proto::DESCRIPTOR_SET).expect("the build made the descriptors")
});

/// A message of the package `docker.swarmkit.v1`, whose type has this name. A part that is there
/// and empty counts as absent: managers differ in whether they send it.
pub fn message_json(name: &str, message: &impl Message) -> Json {
    object(&dynamic(&format!("docker.swarmkit.v1.{name}"), message))
}

/// A message of the package `skep.v1`, whose type has this name.
pub fn own_message_json(name: &str, message: &impl Message) -> Json {
    object(&dynamic(&format!("skep.v1.{name}"), message))
}

/// Converts a message to a dynamic one, whose fields can be enumerated. `name` is the full name of
/// its protobuf type.
pub fn dynamic(name: &str, message: &impl Message) -> DynamicMessage {
    let descriptor = DESCRIPTORS.get_message_by_name(name).expect("the caller names a message");
    let dynamic = DynamicMessage::decode(descriptor, &*message.encode_to_vec());
    dynamic.expect("it was encoded as this type")
}

fn object(message: &DynamicMessage) -> Json {
    let fields = message.fields().filter(|(field, _)| !SECRET_FIELDS.contains(&field.name()));
    let fields = fields.map(|(field, value)| (field.name().to_owned(), json(&field, value), field));
    // In a choice even an empty part says something.
    let says = |json: &Json, field: &FieldDescriptor| {
        field.containing_oneof().is_some()
            || json.as_object().is_none_or(|object| !object.is_empty())
    };
    let fields = fields.filter(|(_, json, field)| says(json, field));
    Json::Object(fields.map(|(name, json, _)| (name, json)).collect())
}

fn json(field: &FieldDescriptor, value: &Value) -> Json {
    match value {
        Value::Bool(value) => (*value).into(),
        Value::I32(value) => (*value).into(),
        Value::I64(value) => (*value).into(),
        Value::U32(value) => (*value).into(),
        Value::U64(value) => (*value).into(),
        Value::F32(value) => (*value).into(),
        Value::F64(value) => (*value).into(),
        Value::String(value) => value.as_str().into(),
        Value::Bytes(value) => BASE64_STANDARD.encode(value).into(),
        Value::EnumNumber(number) => match field.kind() {
            Kind::Enum(kind) => {
                let value = kind.get_value(*number);
                value.map_or_else(|| (*number).into(), |value| value.name().into())
            }
            _ => (*number).into(),
        },
        Value::Message(message) => object(message),
        Value::List(items) => items.iter().map(|item| json(field, item)).collect(),
        Value::Map(entries) => {
            let Kind::Message(entry) = field.kind() else { return Json::Null };
            let value_field = entry.map_entry_value_field();
            let entries =
                entries.iter().map(|(key, value)| (key_text(key), json(&value_field, value)));
            let mut sorted: Vec<_> = entries.collect();
            sorted.sort_by(|a, b| a.0.cmp(&b.0));
            Json::Object(sorted.into_iter().collect::<Map<_, _>>())
        }
    }
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_proto::swarmkit::*;

    use super::*;

    #[test]
    fn json_omits_only_credentials_and_empty_fields() {
        let container = ContainerSpec {
            image: "nginx".into(),
            env: vec!["A=1".into(), String::new()],
            pull_options: Some(container_spec::PullOptions { registry_auth: "secret".into() }),
            dns_config: Some(container_spec::DnsConfig::default()),
            sysctls: [("b".to_owned(), "2".to_owned()), ("a".to_owned(), "1".to_owned())].into(),
            ..ContainerSpec::default()
        };
        let spec = ServiceSpec {
            annotations: Some(Annotations { name: "web".into(), ..Annotations::default() }),
            task: Some(
                TaskSpec {
                    runtime: Some(task_spec::Runtime::Container(container)),
                    ..TaskSpec::default()
                }
                .into(),
            ),
            mode: Some(service_spec::Mode::Global(GlobalService {})),
            endpoint: Some(EndpointSpec {
                mode: endpoint_spec::ResolutionMode::Dnsrr.into(),
                ports: Vec::new(),
            }),
            ..ServiceSpec::default()
        };

        assert_eq!(
            message_json("ServiceSpec", &spec),
            json!({
                "annotations": { "name": "web" },
                "task": { "container": {
                    "image": "nginx", "env": ["A=1", ""], "sysctls": { "a": "1", "b": "2" },
                } },
                "global": {},
                "endpoint": { "mode": "DNSRR" },
            })
        );
    }
}
