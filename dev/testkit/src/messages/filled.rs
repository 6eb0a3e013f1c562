//! Messages in which every field is set, made from their descriptors: a field that is added to a
//! `.proto` is in them.

use std::{sync::LazyLock, time::SystemTime};

use prost::Message as _;
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor,
    Value,
};
use skep_ca::RootCa;
use skep_proto::engine::{PluginPrivilege, PluginSpec};

/// The only key of each map.
pub const KEY: &str = "*";

static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(skep_proto::DESCRIPTOR_SET).expect("the build made the descriptors")
});
/// A root that can be read, where one is stored.
static ROOT: LazyLock<Vec<u8>> =
    LazyLock::new(|| RootCa::generate(SystemTime::now()).unwrap().pem().to_vec());

/// The way to a field through the messages around it.
pub type Path = Vec<FieldDescriptor>;

/// The message of this name.
pub fn message(name: &str) -> MessageDescriptor {
    DESCRIPTORS.get_message_by_name(&format!("docker.swarmkit.v1.{name}")).unwrap()
}

/// The fields that have no fields of their own, wherever they are in the message.
pub fn leaves(message: &MessageDescriptor) -> Vec<Path> {
    let mut leaves = Vec::new();
    for field in message.fields() {
        let inner = match field.kind() {
            Kind::Message(inner) if is_ours(&inner) && !field.is_map() => self::leaves(&inner),
            _ => Vec::new(),
        };
        if inner.is_empty() {
            leaves.push(vec![field]);
        } else {
            leaves.extend(inner.into_iter().map(|rest| [vec![field.clone()], rest].concat()));
        }
    }
    leaves
}

/// The beginning of the way, up to the last field that is only there if something else of a choice
/// is not.
pub fn last_choice(path: &[FieldDescriptor]) -> &[FieldDescriptor] {
    let is_other = |field: &FieldDescriptor| {
        field
            .containing_oneof()
            .is_some_and(|choice| choice.fields().next().as_ref() != Some(field))
    };
    path.iter().rposition(is_other).map_or(&[], |last| &path[..=last])
}

/// Encodes the message with every field set. In a oneof, it sets the field that `path` leads
/// through, or else the first.
pub fn with(message: &MessageDescriptor, path: &[FieldDescriptor]) -> Vec<u8> {
    filled(message, path, true).encode_to_vec()
}

/// Like `with`, but leaves out the field that `path` leads to.
pub fn without(message: &MessageDescriptor, path: &[FieldDescriptor]) -> Vec<u8> {
    filled(message, path, false).encode_to_vec()
}

fn filled(message: &MessageDescriptor, path: &[FieldDescriptor], with: bool) -> DynamicMessage {
    let mut filled = DynamicMessage::new(message.clone());
    for field in message.fields() {
        let on_path = path.first() == Some(&field);
        if let Some(choice) = field.containing_oneof() {
            let wanted =
                path.first().filter(|wanted| wanted.containing_oneof().as_ref() == Some(&choice));
            if wanted.cloned().or_else(|| choice.fields().next()) != Some(field.clone()) {
                continue;
            }
        }
        let rest = if on_path { &path[1..] } else { &[] };
        if on_path && rest.is_empty() && !with {
            continue;
        }
        let value = value(&field, rest, with);
        let value = match field.cardinality() {
            _ if field.is_map() => Value::Map([(MapKey::String(KEY.into()), value)].into()),
            Cardinality::Repeated => Value::List(vec![value]),
            _ => value,
        };
        filled.set_field(&field, value);
    }
    filled
}

fn value(field: &FieldDescriptor, rest: &[FieldDescriptor], with: bool) -> Value {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => value(&entry.map_entry_value_field(), &[], true),
        Kind::Message(inner) => Value::Message(filled(&inner, rest, with)),
        Kind::Enum(kind) => Value::EnumNumber(kind.values().map(|v| v.number()).max().unwrap()),
        Kind::Bool => Value::Bool(true),
        Kind::Int32 => Value::I32(7),
        Kind::Int64 => Value::I64(7),
        Kind::Uint32 => Value::U32(7),
        Kind::Uint64 => Value::U64(7),
        Kind::Float => Value::F32(0.5),
        Kind::Double => Value::F64(0.5),
        Kind::String => Value::String(text(field).into()),
        Kind::Bytes => Value::Bytes(bytes(field).into()),
        other => panic!("{}: no value for {other:?}", field.full_name()),
    }
}

fn text(field: &FieldDescriptor) -> &str {
    match field.full_name() {
        "docker.swarmkit.v1.GenericRuntimeSpec.kind" => "plugin",
        _ => field.name(),
    }
}

fn bytes(field: &FieldDescriptor) -> Vec<u8> {
    match field.full_name() {
        "docker.swarmkit.v1.RootCA.ca_cert" | "docker.swarmkit.v1.RootRotation.ca_cert" => {
            ROOT.clone()
        }
        // Among the messages that the tests ask for, only a plugin is packed into an `Any`.
        "google.protobuf.Any.value" => {
            let text = || "x".to_owned();
            let privilege =
                PluginPrivilege { name: text(), description: text(), value: vec![text()] };
            PluginSpec {
                name: text(),
                remote: text(),
                privileges: vec![privilege],
                disabled: true,
                env: vec![text()],
            }
            .encode_to_vec()
        }
        _ => field.name().into(),
    }
}

/// Times, durations and the like are values; what is in them is not looked at.
fn is_ours(message: &MessageDescriptor) -> bool {
    !message.full_name().starts_with("google.")
}
