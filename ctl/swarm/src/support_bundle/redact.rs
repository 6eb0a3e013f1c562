//! Removes possible secrets from objects.
//!
//! A text or a list of texts stays only if its field is listed here, so new fields are removed by
//! default. Removed texts are remembered, because they may also appear in a log line or in the
//! error of a task.

use std::collections::BTreeSet;

use prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, MapKey, ReflectMessage as _, Value};
use skep_ctl_base::message_json::dynamic;

/// The placeholder for a removed text.
pub const REMOVED: &str = "<removed>";

const PACKAGE: &str = "docker.swarmkit.v1.";

/// Messages, and their fields with texts that are shown: names, addresses, images, placement and
/// states.
const SHOWN: &[(&str, &[&str])] = &[
    ("Node", &["id"]),
    ("Service", &["id"]),
    ("Task", &["id", "service_id", "node_id"]),
    ("Network", &["id"]),
    ("Cluster", &["id", "defaultAddressPool"]),
    ("RootCA", &["ca_cert_hash"]),
    ("Secret", &["id"]),
    ("Config", &["id"]),
    ("Annotations", &["name"]),
    ("Endpoint.VirtualIP", &["network_id", "addr"]),
    ("NetworkAttachment", &["addresses", "aliases"]),
    ("NetworkAttachmentConfig", &["target", "aliases", "addresses"]),
    ("NetworkAttachmentSpec", &["container_id"]),
    ("IPAMConfig", &["subnet", "range", "gateway", "reserved"]),
    ("PortConfig", &["name"]),
    ("Driver", &["name"]),
    ("ContainerSpec", &["image", "dir", "user", "groups", "hostname", "stop_signal", "sysctls"]),
    ("ContainerSpec.DNSConfig", &["nameservers", "search", "options"]),
    ("ContainerSpec.Ulimit", &["name"]),
    ("Mount", &["source", "target"]),
    ("FileTarget", &["name", "uid", "gid"]),
    ("SecretReference", &["secret_id", "secret_name"]),
    ("ConfigReference", &["config_id", "config_name"]),
    ("Placement", &["constraints"]),
    ("SpreadOver", &["spread_descriptor"]),
    ("Platform", &["architecture", "os"]),
    ("NodeDescription", &["hostname"]),
    ("EngineDescription", &["engine_version"]),
    ("PluginDescription", &["type", "name"]),
    ("NamedGenericResource", &["kind", "value"]),
    ("DiscreteGenericResource", &["kind"]),
    ("NodeStatus", &["message", "addr"]),
    ("ManagerStatus", &["addr"]),
    ("RaftMemberStatus", &["message"]),
    ("TaskStatus", &["message", "err", "applied_by"]),
    ("ContainerStatus", &["container_id"]),
    ("UpdateStatus", &["message"]),
    ("IssuanceStatus", &["err"]),
];

/// Labels and options whose values are shown on all objects.
const SHOWN_KEYS: &[&str] =
    &["com.docker.stack.namespace", "com.docker.network.driver.overlay.vxlanid_list"];

/// Removes secrets, and remembers them.
#[derive(Debug, Default)]
pub struct Redactor {
    /// Whether the values of environment variables stay.
    with_environment: bool,
    /// The texts that were removed.
    pub removed: BTreeSet<String>,
    /// The texts that were left visible. A text that is public in one place is no secret in
    /// another.
    pub shown: BTreeSet<String>,
}

impl Redactor {
    pub fn new(with_environment: bool) -> Redactor {
        Redactor { with_environment, ..Redactor::default() }
    }

    /// Returns a copy of the object without its secrets. `kind` is the name of its protobuf
    /// message.
    pub fn object<M: Message + Default>(&mut self, kind: &str, object: &M) -> M {
        let mut message = dynamic(&format!("{PACKAGE}{kind}"), object);
        // Node labels are kept, because they are needed to understand placement.
        self.message(&mut message, kind == "Node");
        M::decode(&*message.encode_to_vec()).expect("only texts have changed")
    }

    fn message(&mut self, message: &mut DynamicMessage, with_labels: bool) {
        let descriptor = message.descriptor();
        let name = descriptor.full_name().strip_prefix(PACKAGE).unwrap_or_default();
        let shown = SHOWN.iter().find(|(of, _)| *of == name).map_or(&[][..], |(_, fields)| *fields);
        for (field, value) in message.fields_mut() {
            let is_shown = shown.contains(&field.name()) || with_labels && field.name() == "labels";
            if is_environment(&field) {
                self.environment(value)
            } else {
                self.value(value, is_shown, with_labels)
            }
        }
    }

    fn value(&mut self, value: &mut Value, is_shown: bool, with_labels: bool) {
        match value {
            Value::String(text) => self.text(text, is_shown),
            Value::Bytes(bytes) => bytes.clear(),
            Value::Message(message) => self.message(message, with_labels),
            Value::List(items) => {
                items.iter_mut().for_each(|item| self.value(item, is_shown, with_labels));
            }
            Value::Map(entries) => {
                for (key, value) in entries {
                    let is_known =
                        matches!(key, MapKey::String(key) if SHOWN_KEYS.contains(&key.as_str()));
                    self.value(value, is_shown || is_known, with_labels);
                }
            }
            // Numbers, switches and choices.
            _ => {}
        }
    }

    fn text(&mut self, text: &mut String, is_shown: bool) {
        if text.is_empty() {
            return;
        }
        if is_shown {
            self.shown.insert(text.clone())
        } else {
            self.removed.insert(std::mem::replace(text, REMOVED.to_owned()))
        };
    }

    /// Variables keep their names.
    fn environment(&mut self, value: &mut Value) {
        let Value::List(variables) = value else { return };
        for variable in variables {
            let Value::String(text) = variable else { continue };
            let Some((name, value)) = text.split_once('=') else { continue };
            if self.with_environment {
                self.shown.insert(value.to_owned());
                continue;
            }
            let shown = format!("{name}={REMOVED}");
            self.removed.insert(value.to_owned());
            *text = shown;
        }
    }
}

fn is_environment(field: &FieldDescriptor) -> bool {
    field.name() == "env" && field.parent_message().name() == "ContainerSpec"
}

#[cfg(test)]
mod tests {
    use prost_reflect::{Kind, MessageDescriptor};
    use skep_ctl_base::message_json::{DESCRIPTORS, message_json};
    use skep_proto::swarmkit::{Node, Service, Task};

    use super::*;

    /// A message in which every text is this one.
    fn full(descriptor: MessageDescriptor, text: &str, depth: usize) -> DynamicMessage {
        let mut message = DynamicMessage::new(descriptor.clone());
        // Only one field of a `oneof` can be set.
        let is_other_runtime = |field: &FieldDescriptor| {
            let choice = field.containing_oneof();
            choice.is_some_and(|choice| choice.name() == "runtime") && field.name() != "container"
        };
        for field in descriptor.fields().filter(|field| !is_other_runtime(field)) {
            let one = |kind: Kind| match kind {
                Kind::String => Some(Value::String(text.to_owned())),
                Kind::Bytes => Some(Value::Bytes(text.to_owned().into())),
                Kind::Message(inner) if depth > 0 => {
                    Some(Value::Message(full(inner, text, depth - 1)))
                }
                _ => None,
            };
            let value = match field.kind() {
                Kind::Message(entry) if field.is_map() => {
                    let value = one(entry.map_entry_value_field().kind());
                    value.map(|value| Value::Map([(MapKey::String("key".into()), value)].into()))
                }
                kind if field.is_list() => one(kind).map(|value| Value::List(vec![value])),
                kind => one(kind),
            };
            if let Some(value) = value {
                message.set_field(&field, value);
            }
        }
        message
    }

    /// Collects the paths of the strings that were not redacted.
    fn left(json: &serde_json::Value, path: &str, found: &mut BTreeSet<String>) {
        match json {
            serde_json::Value::String(text) if text.ends_with(REMOVED) => {}
            serde_json::Value::String(_) => {
                found.insert(path.to_owned());
            }
            serde_json::Value::Array(items) => items.iter().for_each(|i| left(i, path, found)),
            serde_json::Value::Object(fields) => {
                fields
                    .iter()
                    .for_each(|(name, value)| left(value, &format!("{path}.{name}"), found));
            }
            _ => {}
        }
    }

    fn left_of<M: Message + Default>(kind: &str) -> BTreeSet<String> {
        let descriptor = DESCRIPTORS.get_message_by_name(&format!("{PACKAGE}{kind}")).unwrap();
        let object = full(descriptor, "name=hunter2", 6).transcode_to::<M>().unwrap();
        let mut redactor = Redactor::new(false);
        let mut found = BTreeSet::new();
        left(&message_json(kind, &redactor.object(kind, &object)), "", &mut found);
        assert!(!redactor.removed.is_empty());
        found
    }

    #[test]
    fn only_listed_texts_are_left() {
        let service = left_of::<Service>("Service");
        let secret =
            ["env", "args", "command", "labels", "options", "test", "registry_auth", "data"];
        for path in &service {
            let is_secret = path.split('.').any(|field| secret.contains(&field));
            assert!(!is_secret || path.contains("dns_config"), "{path}");
        }
        assert!(service.contains(".spec.task.container.image"), "{service:?}");
        assert!(service.contains(".spec.task.placement.constraints"));
        assert!(left_of::<Task>("Task").contains(".status.err"));
        assert!(left_of::<Node>("Node").contains(".spec.annotations.labels.key"));
    }

    #[test]
    fn every_listed_field_exists() {
        for (message, fields) in SHOWN {
            let message = DESCRIPTORS.get_message_by_name(&format!("{PACKAGE}{message}")).unwrap();
            for field in *fields {
                assert!(message.get_field_by_name(field).is_some(), "{} {field}", message.name());
            }
        }
    }

    #[test]
    fn variables_keep_their_names_and_on_request_their_values() {
        let service = |env: &str| Value::List(vec![Value::String(env.to_owned())]);
        for (with_environment, expected) in [(false, "PASSWORD=<removed>"), (true, "PASSWORD=a=b")]
        {
            let mut redactor = Redactor::new(with_environment);
            let mut value = service("PASSWORD=a=b");
            redactor.environment(&mut value);
            assert_eq!(value, service(expected));
            assert_eq!(redactor.removed.contains("a=b"), !with_environment);
        }
    }
}
