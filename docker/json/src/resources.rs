//! CPU, memory and generic resources: the capacity of nodes, and the reservations and limits of
//! tasks.

use serde::{Deserialize, Serialize};
use skep_proto::swarmkit::{self, generic_resource::Resource};

use super::{SpecError, Text, is_empty};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ResourceRequirements<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub limits: Option<Limit>,
    #[serde(skip_serializing_if = "is_empty")]
    pub reservations: Option<Resources<'a>>,
    /// -1 for no limit. Since 1.52.
    #[serde(skip_serializing_if = "is_empty")]
    pub swap_bytes: Option<i64>,
    /// Since 1.52.
    #[serde(skip_serializing_if = "is_empty")]
    pub memory_swappiness: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Limit {
    #[serde(rename = "NanoCPUs", skip_serializing_if = "is_empty")]
    pub nano_cpus: i64,
    #[serde(skip_serializing_if = "is_empty")]
    pub memory_bytes: i64,
    #[serde(skip_serializing_if = "is_empty")]
    pub pids: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Resources<'a> {
    #[serde(rename = "NanoCPUs", skip_serializing_if = "is_empty")]
    pub nano_cpus: i64,
    #[serde(skip_serializing_if = "is_empty")]
    pub memory_bytes: i64,
    #[serde(skip_serializing_if = "is_empty")]
    pub generic_resources: Vec<GenericResource<'a>>,
}

/// Exactly one field is set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct GenericResource<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub named_resource_spec: Option<NamedGenericResource<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub discrete_resource_spec: Option<DiscreteGenericResource<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NamedGenericResource<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub kind: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub value: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DiscreteGenericResource<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub kind: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub value: i64,
}

impl<'a> From<&'a swarmkit::Resources> for Resources<'a> {
    fn from(resources: &'a swarmkit::Resources) -> Resources<'a> {
        Resources {
            nano_cpus: resources.nano_cpus,
            memory_bytes: resources.memory_bytes,
            generic_resources: resources.generic.iter().map(GenericResource::from).collect(),
        }
    }
}

impl<'a> From<&'a swarmkit::GenericResource> for GenericResource<'a> {
    fn from(resource: &'a swarmkit::GenericResource) -> GenericResource<'a> {
        let (mut named_resource_spec, mut discrete_resource_spec) = (None, None);
        match &resource.resource {
            Some(Resource::NamedResourceSpec(named)) => {
                named_resource_spec = Some(NamedGenericResource {
                    kind: (&named.kind).into(),
                    value: (&named.value).into(),
                });
            }
            Some(Resource::DiscreteResourceSpec(discrete)) => {
                discrete_resource_spec = Some(DiscreteGenericResource {
                    kind: (&discrete.kind).into(),
                    value: discrete.value,
                });
            }
            None => {}
        }
        GenericResource { named_resource_spec, discrete_resource_spec }
    }
}

impl<'a> ResourceRequirements<'a> {
    /// Collects the resource requirements of a task. The process limit is stored with the
    /// container, but Docker has it among the limits.
    pub(super) fn of(task: &'a swarmkit::TaskSpec) -> Option<ResourceRequirements<'a>> {
        let pids = task.container().map_or(0, |container| container.pids_limit);
        let stored = task.resources.as_ref();
        if stored.is_none() && pids == 0 {
            return None;
        }
        let limits = stored.and_then(|resources| resources.limits.as_ref());
        let limit = |limits: &swarmkit::Resources| Limit {
            nano_cpus: limits.nano_cpus,
            memory_bytes: limits.memory_bytes,
            pids,
        };
        let only_pids = (pids != 0).then_some(Limit { pids, ..Limit::default() });
        Some(ResourceRequirements {
            limits: limits.map(limit).or(only_pids),
            reservations: stored.and_then(|all| all.reservations.as_ref()).map(Resources::from),
            swap_bytes: stored.and_then(|all| all.swap_bytes),
            memory_swappiness: stored.and_then(|all| all.memory_swappiness),
        })
    }
}

impl TryFrom<ResourceRequirements<'_>> for swarmkit::ResourceRequirements {
    type Error = SpecError;

    fn try_from(given: ResourceRequirements) -> Result<swarmkit::ResourceRequirements, SpecError> {
        if given.swap_bytes.is_some() && given.limits.is_none_or(|limits| limits.memory_bytes == 0)
        {
            return Err(SpecError::SwapWithoutLimit);
        }
        Ok(swarmkit::ResourceRequirements {
            limits: given.limits.map(|limits| swarmkit::Resources {
                nano_cpus: limits.nano_cpus,
                memory_bytes: limits.memory_bytes,
                generic: Vec::new(),
            }),
            reservations: given.reservations.map(Into::into),
            swap_bytes: given.swap_bytes,
            memory_swappiness: given.memory_swappiness,
        })
    }
}

impl From<Resources<'_>> for swarmkit::Resources {
    fn from(resources: Resources) -> swarmkit::Resources {
        swarmkit::Resources {
            nano_cpus: resources.nano_cpus,
            memory_bytes: resources.memory_bytes,
            generic: resources.generic_resources.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<GenericResource<'_>> for swarmkit::GenericResource {
    fn from(resource: GenericResource) -> swarmkit::GenericResource {
        let discrete = resource.discrete_resource_spec.map(|spec| {
            Resource::DiscreteResourceSpec(swarmkit::DiscreteGenericResource {
                kind: spec.kind.into(),
                value: spec.value,
            })
        });
        let named = resource.named_resource_spec.map(|spec| {
            Resource::NamedResourceSpec(swarmkit::NamedGenericResource {
                kind: spec.kind.into(),
                value: spec.value.into(),
            })
        });
        swarmkit::GenericResource { resource: discrete.or(named) }
    }
}
