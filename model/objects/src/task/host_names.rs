//! Host names that last as long as a replica, for programs that file their data under that name.
//!
//! An engine names each container after its ID. A name in the task's spec would restart a running
//! service, and a template cannot keep the names that its replicas have. So the names are in a
//! label of the service, and the leader gives each new container that of its slot.
//!
//! The leader owns the label: it stays when a client sends a spec without it.

use std::{collections::BTreeMap, fmt};

use skep_proto::{
    pairing::mounts_docker_socket,
    swarmkit::{Annotations, ServiceSpec, Task, service_spec::Mode},
};

use crate::{
    labels::{self, HOST_NAMES},
    volumes::{slots, spec_name},
};

/// The value of the label if no slot has a name from before.
const DEFAULT_NAMES: &str = "default";
/// Limits the service's part of a host name, so that it fits in a DNS label together with a dash
/// and the slot number.
const SERVICE_PART_CHARS_MAX: usize = 52;
const NAME_BYTES_MAX: usize = 63;
/// Bounds the list of a service's default names, which differ only in the number of the slot.
const LISTED_SLOTS_MAX: usize = 100;

/// The names that slots had before the service got the label. Its value is `1=NAME,2=NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostNames(pub BTreeMap<u64, String>);

impl HostNames {
    /// Reads the value of the label, without its invalid entries.
    pub fn parse(value: &str) -> HostNames {
        let entry = |text: &str| {
            let (slot, name) = text.split_once('=')?;
            is_valid(name).then_some((slot.parse().ok()?, name.to_owned()))
        };
        HostNames(value.split(',').filter_map(entry).collect())
    }

    /// Returns the host name of a slot: the one that is listed for it, or else `SERVICE-SLOT`.
    pub fn of_slot(&self, service: &str, slot: u64) -> String {
        if let Some(name) = self.0.get(&slot) {
            return name.clone();
        }
        let allowed =
            |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
        let start = String::from_iter(service.chars().take(SERVICE_PART_CHARS_MAX).map(allowed));
        format!("{start}-{slot}")
    }
}

impl fmt::Display for HostNames {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return out.write_str(DEFAULT_NAMES);
        }
        let entries = Vec::from_iter(self.0.iter().map(|(slot, name)| format!("{slot}={name}")));
        out.write_str(&entries.join(","))
    }
}

/// An engine would expand a template in a name.
fn is_valid(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

/// Returns the host name that the service's host names label gives to a slot.
pub fn of_slot(service: Option<&Annotations>, slot: u64) -> Option<String> {
    let service = service.filter(|_| slot > 0)?;
    Some(HostNames::parse(service.labels.get(HOST_NAMES)?).of_slot(&service.name, slot))
}

/// Returns the host name that the service's label gives to a task, unless the task's spec sets one.
pub fn of_task(task: &Task) -> Option<String> {
    if !task.spec.as_deref()?.container()?.hostname.is_empty() {
        return None;
    }
    of_slot(task.service_annotations.as_ref(), task.slot)
}

/// Returns the host names that the containers of a service get, from its spec or from the label.
pub fn of_spec(spec: &ServiceSpec) -> Vec<String> {
    if let Some(own) = own_name(spec) {
        return vec![own.to_owned()];
    }
    let Some(label) = spec.annotations.as_ref().and_then(|all| all.labels.get(HOST_NAMES)) else {
        return Vec::new();
    };
    let names = HostNames::parse(label);

    // A slot that does not exist yet counts too, because scaling needs no check of names.
    let slots = slots(spec).take(LISTED_SLOTS_MAX).chain(names.0.keys().copied());
    slots.filter(|slot| *slot > 0).map(|slot| names.of_slot(spec_name(spec), slot)).collect()
}

fn own_name(spec: &ServiceSpec) -> Option<&str> {
    Some(spec.container()?.hostname.as_str()).filter(|name| !name.is_empty())
}

/// Carries the label over to the next spec of a service, unless its containers need other names.
pub fn keep_label(current: &ServiceSpec, next: &mut ServiceSpec) {
    // A program with the engine's socket finds its own container by its host name, which must be
    // the container's ID.
    let needs_id = next.task.as_deref().is_some_and(mounts_docker_socket);
    let has_slots = matches!(next.mode, Some(Mode::Replicated(_)));
    if has_slots && !needs_id && own_name(next).is_none() {
        labels::copy_if_absent(current, next, HOST_NAMES);
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        skep::SpecChange,
        swarmkit::{
            ContainerSpec, Mount, NetworkAttachmentConfig, ReplicatedService, TaskSpec,
            mount::Type, task_spec::Runtime,
        },
    };

    use super::*;
    use crate::service::spec_change::stored_spec;

    fn spec(label: Option<&str>, container: ContainerSpec) -> ServiceSpec {
        let labels = label.map(|names| (HOST_NAMES.into(), names.into())).into_iter().collect();
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        ServiceSpec {
            annotations: Some(Annotations { name: "shop_db".into(), labels, ..Default::default() }),
            task: Some(task.into()),
            mode: Some(Mode::Replicated(ReplicatedService { replicas: 2 })),
            ..Default::default()
        }
    }

    #[test]
    fn every_change_keeps_the_names_unless_the_containers_need_others() {
        let current = spec(Some("1=3f2a"), ContainerSpec::default());
        let source = "/var/run/docker.sock".to_owned();
        let socket = Mount { r#type: Type::Bind.into(), source, ..Default::default() };
        for (container, expected) in [
            (ContainerSpec::default(), &["3f2a", "shop-db-2", "3f2a"][..]),
            (ContainerSpec { hostname: "own".into(), ..Default::default() }, &["own"]),
            (ContainerSpec { mounts: vec![socket], ..Default::default() }, &[]),
        ] {
            for change in [SpecChange::Update, SpecChange::Revert, SpecChange::Rollback] {
                let stored = stored_spec(&current, &spec(None, container.clone()), change);
                assert_eq!(of_spec(&stored), expected, "{change:?}");
            }
        }
    }

    #[test]
    fn a_rollback_brings_no_name_to_a_network_that_the_service_had_left() {
        let current = spec(Some("1=db"), ContainerSpec::default());
        let mut previous = spec(None, ContainerSpec::default());
        previous.networks =
            vec![NetworkAttachmentConfig { target: "shared".into(), ..Default::default() }];

        assert_eq!(stored_spec(&current, &previous, SpecChange::Rollback), previous);
    }

    #[test]
    fn a_slot_keeps_its_name_or_is_named_after_its_service() {
        let names = HostNames::parse("1=3f2a,x=y,2={{.Node.ID}},4=b");
        assert_eq!(names.to_string(), "1=3f2a,4=b");
        assert_eq!([1, 2].map(|slot| names.of_slot("Shop_queue", slot)), ["3f2a", "shop-queue-2"]);
        assert_eq!(HostNames::parse(&HostNames::default().to_string()), HostNames::default());
        assert!(is_valid(&names.of_slot(&"a".repeat(63), 1_000_000)));
    }
}
