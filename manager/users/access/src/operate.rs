//! Updates that only scale or restart a service. Clients send the whole spec, and an operator has
//! seen only a part of it.

use serde_json::Value;
use skep_proto::swarmkit::ServiceSpec;

/// `stored` with the replicas and the restart count of `sent`, if that is all that differs from the
/// spec that the client has `seen`.
pub(crate) fn scaled_or_restarted(
    stored: &ServiceSpec,
    seen: &ServiceSpec,
    sent: &ServiceSpec,
) -> Option<ServiceSpec> {
    let is_same_mode = seen.mode.as_ref().map(std::mem::discriminant)
        == sent.mode.as_ref().map(std::mem::discriminant);
    (is_same_mode && comparable(&with_scale_of(seen, sent)) == comparable(sent))
        .then(|| with_scale_of(stored, sent))
}

pub(crate) fn with_scale_of(spec: &ServiceSpec, other: &ServiceSpec) -> ServiceSpec {
    let mut spec = ServiceSpec { mode: other.mode, ..spec.clone() };
    if let (Some(task), Some(other)) = (&mut spec.task, &other.task) {
        task.force_update = other.force_update;
    }
    spec
}

/// Clients add and drop empty parts, and sort lists.
pub(crate) fn comparable(spec: &ServiceSpec) -> Value {
    normalized(skep_docker_json::inspect::service_spec(spec))
}

fn normalized(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.into_iter().map(|(name, value)| (name, normalized(value)));
            let fields: serde_json::Map<_, _> =
                fields.filter(|(_, value)| !value.is_null()).collect();
            if fields.is_empty() { Value::Null } else { fields.into() }
        }
        Value::Array(items) if items.is_empty() => Value::Null,
        Value::Array(mut items) => {
            // The order of texts matters, as in a command.
            if items.iter().all(Value::is_object) {
                items.sort_by_cached_key(Value::to_string);
            }
            items.into()
        }
        value => value,
    }
}
