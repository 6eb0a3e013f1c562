//! Random objects and specs, made from their descriptors, as far as Docker's API can carry them.

use prost::{Message as _, bytes::Bytes};
use prost_reflect::{
    Cardinality, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value,
};
use rand::{RngExt as _, rngs::StdRng};
use skep_proto::engine::{PluginPrivilege, PluginSpec};

/// Fields that are never set, by the message or the field around them, and why Docker's API does
/// not carry them.
const NEVER: &[(&str, &str)] = &[
    ("Annotations.indices", "of the store's own indexes"),
    ("TaskSpec.resource_references", "names once more what the container refers to"),
    ("TaskSpec.attachment", "made by engines alone"),
    ("ContainerSpec.pull_options", "credentials come in a header"),
    ("NetworkAttachmentConfig.addresses", "no client asks for it"),
    ("limits.generic", "no client asks for it"),
    ("IPAMConfig.family", "shows in the subnet"),
    ("ClusterSpec.acceptance_policy", "who has a token is accepted"),
    ("CAConfig.signing_ca_cert", "goes in and is never shown"),
    ("CAConfig.signing_ca_key", "goes in and is never shown"),
    ("SecretSpec.data", "goes in and is never shown"),
];

/// Fields and choices that are always set, and why Docker's API has no way to say that they are
/// not.
const ALWAYS: &[(&str, &str)] = &[
    ("annotations", "beside the other fields"),
    ("ServiceSpec.task", "a template without fields is one"),
    ("ServiceSpec.mode", "one replica where nothing is said"),
    ("TaskSpec.runtime", "a task without one is refused"),
    ("GenericRuntimeSpec.kind", "only plugins are taken"),
    ("GenericRuntimeSpec.payload", "a plugin"),
    ("TaskSpec.resources", "have the limit of processes, which is stored with the container"),
    (
        "ResourceRequirements.limits",
        "have the limit of processes, which is stored with the container",
    ),
    ("limits.memory_bytes", "swap is refused without it"),
    ("HealthConfig.interval", "zero where nothing is said"),
    ("HealthConfig.timeout", "zero where nothing is said"),
    ("HealthConfig.start_period", "zero where nothing is said"),
    ("UpdateConfig.delay", "zero where nothing is said"),
    ("CredentialSpec.source", "none is refused"),
    ("ConfigReference.target", "none is refused"),
    ("PlacementPreference.Preference", "left out without one"),
    ("NodeSpec.membership", "every node that has a certificate is accepted"),
    ("ClusterSpec.orchestration", "an object without fields says the same"),
    ("ClusterSpec.raft", "an object without fields says the same"),
    ("ClusterSpec.dispatcher", "an object without fields says the same"),
    ("ClusterSpec.ca_config", "an object without fields says the same"),
    ("ClusterSpec.task_defaults", "an object without fields says the same"),
    ("ClusterSpec.encryption_config", "an object without fields says the same"),
    ("NetworkSpec.driver_config", "an object without fields says the same"),
    ("NetworkSpec.ipam", "always shown"),
    ("IPAMOptions.driver", "the default where nothing is said"),
    ("ipam.driver.name", "the default where nothing is said"),
];

/// A random message of this type.
pub fn message(rng: &mut StdRng, of: &MessageDescriptor) -> Vec<u8> {
    filled(rng, of, "").encode_to_vec()
}

/// Whether a rule is about a field or a choice; `path` are the fields that lead there.
fn is_one_of(rules: &[(&str, &str)], full_name: &str, path: &str) -> bool {
    let ends = |text: &str, end: &str| {
        let before = text.strip_suffix(end);
        before.is_some_and(|before| before.is_empty() || before.ends_with('.'))
    };
    rules.iter().any(|(name, _)| ends(full_name, name) || ends(path, name))
}

fn filled(rng: &mut StdRng, of: &MessageDescriptor, path: &str) -> DynamicMessage {
    let mut message = DynamicMessage::new(of.clone());
    let path_of = |name: &str| format!("{path}.{name}");
    let may_be =
        |field: &FieldDescriptor| !is_one_of(NEVER, field.full_name(), &path_of(field.name()));

    for choice in of.oneofs() {
        let fields: Vec<_> = choice.fields().filter(may_be).collect();
        if is_one_of(ALWAYS, choice.full_name(), &path_of(choice.name())) || rng.random() {
            let field = &fields[rng.random_range(0..fields.len())];
            let value = value(rng, field, &path_of(field.name()));
            message.set_field(field, value);
        }
    }

    for field in of.fields().filter(|field| field.containing_oneof().is_none()).filter(may_be) {
        let path = path_of(field.name());
        if !is_one_of(ALWAYS, field.full_name(), &path) && rng.random() {
            continue;
        }
        let value = if field.is_map() {
            let Kind::Message(entry) = field.kind() else { continue };
            let mut entries = (0..rng.random_range(0..3)).map(|_| {
                let key = MapKey::String(word(rng));
                (key, value(rng, &entry.map_entry_value_field(), &path))
            });
            Value::Map(entries.by_ref().collect())
        } else if field.cardinality() == Cardinality::Repeated {
            Value::List((0..rng.random_range(0..3)).map(|_| value(rng, &field, &path)).collect())
        } else {
            value(rng, &field, &path)
        };
        message.set_field(&field, value);
    }
    message
}

fn value(rng: &mut StdRng, field: &FieldDescriptor, path: &str) -> Value {
    match field.kind() {
        Kind::Message(inner) => Value::Message(match inner.full_name() {
            "google.protobuf.Any" => plugin(rng, &inner),
            "google.protobuf.Duration" => {
                let mut duration = DynamicMessage::new(inner);
                // The duration must fit into 64 bits of nanoseconds, and must not be zero, which
                // means unset.
                duration
                    .set_field_by_name("seconds", Value::I64(rng.random_range(1..9_000_000_000)));
                duration.set_field_by_name("nanos", Value::I32(rng.random_range(0..1_000_000_000)));
                duration
            }
            "google.protobuf.Timestamp" => {
                let mut time = DynamicMessage::new(inner);
                time.set_field_by_name("seconds", Value::I64(rng.random_range(0..9_000_000_000)));
                time.set_field_by_name("nanos", Value::I32(rng.random_range(0..1_000_000_000)));
                time
            }
            _ => filled(rng, &inner, path),
        }),
        Kind::Enum(kind) if field.name() == "membership" => {
            Value::EnumNumber(kind.values().map(|value| value.number()).max().unwrap())
        }
        Kind::Enum(kind) => {
            let numbers: Vec<i32> = kind.values().map(|value| value.number()).collect();
            Value::EnumNumber(numbers[rng.random_range(0..numbers.len())])
        }
        Kind::Bool => Value::Bool(rng.random()),
        Kind::Int32 => Value::I32(rng.random()),
        Kind::Int64 => Value::I64(rng.random()),
        Kind::Uint32 if field.name() == "subnetSize" => Value::U32(rng.random_range(0..30)),
        Kind::Uint32 => Value::U32(rng.random()),
        Kind::Uint64 => Value::U64(rng.random()),
        Kind::Float => Value::F32(rng.random()),
        Kind::Double => Value::F64(rng.random()),
        Kind::String => Value::String(match field.full_name() {
            "docker.swarmkit.v1.GenericRuntimeSpec.kind" => "plugin".to_owned(),
            "docker.swarmkit.v1.Mount.TmpfsOptions.options" => {
                r#"[["noexec"],["uid","1"]]"#.to_owned()
            }
            _ => word(rng),
        }),
        Kind::Bytes if matches!(field.name(), "data" | "profile") => {
            Value::Bytes((0..rng.random_range(1..50)).map(|_| rng.random::<u8>()).collect())
        }
        Kind::Bytes => Value::Bytes(Bytes::from(word(rng))),
        other => panic!("{}: no value for {other:?}", field.full_name()),
    }
}

/// Text with what JSON has to escape.
fn word(rng: &mut StdRng) -> String {
    const LETTERS: &[char] = &['a', 'B', '0', ' ', '"', '\\', '\n', '\u{1}', 'ü', '\u{1f980}', '='];
    (0..rng.random_range(1..8)).map(|_| LETTERS[rng.random_range(0..LETTERS.len())]).collect()
}

fn plugin(rng: &mut StdRng, any: &MessageDescriptor) -> DynamicMessage {
    let privilege =
        PluginPrivilege { name: word(rng), description: word(rng), value: vec![word(rng)] };
    let plugin = PluginSpec {
        name: word(rng),
        remote: word(rng),
        privileges: vec![privilege],
        disabled: rng.random(),
        env: vec![word(rng)],
    };
    let mut message = DynamicMessage::new(any.clone());
    let url = "types.docker.com/RuntimePlugin";
    message.set_field_by_name("type_url", Value::String(url.to_owned()));
    message.set_field_by_name("value", Value::Bytes(plugin.encode_to_vec().into()));
    message
}
