//! Resource reservations of a task.

use std::collections::BTreeMap;

use skep_proto::swarmkit::{Resources, TaskSpec, generic_resource::Resource};

/// CPU, memory and generic resources that a task reserves. Limits do not count: they set nothing
/// aside.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reservation {
    /// Billionths of a CPU.
    pub nano_cpus: i64,
    /// The reserved memory, in bytes.
    pub memory_bytes: i64,
    /// The number of each kind of generic resource.
    pub generic: BTreeMap<String, i64>,
}

impl Reservation {
    /// Returns the resources that a task with this spec reserves.
    pub fn of(spec: Option<&TaskSpec>) -> Reservation {
        let resources = spec.and_then(|spec| spec.resources.as_ref());
        resources.and_then(|r| r.reservations.as_ref()).map_or_else(Reservation::default, asked)
    }

    /// Returns whether nothing is reserved, so that the reservation fits on every node.
    pub fn is_empty(&self) -> bool {
        self.nano_cpus == 0 && self.memory_bytes == 0 && self.generic.is_empty()
    }
}

fn asked(resources: &Resources) -> Reservation {
    let mut generic = BTreeMap::new();
    for resource in &resources.generic {
        let (kind, value) = match &resource.resource {
            Some(Resource::DiscreteResourceSpec(asked)) => (asked.kind.clone(), asked.value),
            // Nodes give out names as they choose. No node has a kind of this text, so the task
            // waits, as with a stock manager, and the text says why.
            Some(Resource::NamedResourceSpec(asked)) => {
                (format!("{}={} (only a number can be reserved)", asked.kind, asked.value), 1)
            }
            None => continue,
        };
        if value > 0 {
            let count: &mut i64 = generic.entry(kind).or_default();
            *count = count.saturating_add(value);
        }
    }
    // Below nothing is nothing: stored specs of other managers are not checked again.
    Reservation {
        nano_cpus: resources.nano_cpus.max(0),
        memory_bytes: resources.memory_bytes.max(0),
        generic,
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        DiscreteGenericResource, GenericResource, NamedGenericResource, ResourceRequirements,
    };

    use super::*;

    fn spec(nano_cpus: i64, memory_bytes: i64, generic: Vec<GenericResource>) -> TaskSpec {
        TaskSpec {
            resources: Some(ResourceRequirements {
                limits: Some(Resources { nano_cpus: 9, memory_bytes: 9, generic: Vec::new() }),
                reservations: Some(Resources { nano_cpus, memory_bytes, generic }),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    #[test]
    fn only_what_is_reserved_counts() {
        assert!(Reservation::of(None).is_empty());
        assert!(Reservation::of(Some(&TaskSpec::default())).is_empty());
        assert!(Reservation::of(Some(&spec(0, 0, Vec::new()))).is_empty());
        assert!(Reservation::of(Some(&spec(-5, -5, Vec::new()))).is_empty());
        let discrete = |value| GenericResource {
            resource: Some(Resource::DiscreteResourceSpec(DiscreteGenericResource {
                kind: "gpu".into(),
                value,
            })),
        };
        let named = GenericResource {
            resource: Some(Resource::NamedResourceSpec(NamedGenericResource {
                kind: "gpu".into(),
                value: "a".into(),
            })),
        };
        let reservation = Reservation::of(Some(&spec(1, 2, vec![discrete(1), discrete(2), named])));
        assert_eq!((reservation.nano_cpus, reservation.memory_bytes), (1, 2));
        let by_name = "gpu=a (only a number can be reserved)";
        assert_eq!(reservation.generic, BTreeMap::from([("gpu".into(), 3), (by_name.into(), 1)]));
    }
}
