//! Host names that last as long as a replica, for programs that file their data under that name.
//!
//! An engine names each container after its ID. A name in the task's spec would restart a running
//! service, and a template cannot keep the names that its replicas have. So the names are in a
//! label of the service, and the leader gives each new container that of its slot.

use std::{collections::BTreeMap, fmt};

use skep_proto::swarmkit::{Annotations, Task};

use crate::labels::HOST_NAMES;

/// The value of the label if no slot has a name from before.
const DEFAULT_NAMES: &str = "default";
/// With a dash and the number of a slot, the name still fits in a DNS label.
const SERVICE_PART_CHARS_MAX: usize = 52;
const NAME_BYTES_MAX: usize = 63;

/// The names that slots had before the service got the label. Its value is `1=NAME,2=NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostNames(pub BTreeMap<u64, String>);

impl HostNames {
    /// Reads the value of the label, without its invalid entries.
    pub fn parse(value: &str) -> HostNames {
        let entry = |text: &str| {
            let (slot, name) = text.split_once('=')?;
            Some((slot.parse().ok()?, name.to_owned())).filter(|_| is_valid(name))
        };
        HostNames(value.split(',').filter_map(entry).collect())
    }

    /// The name of a slot of this service.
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

/// The name that a service's label gives to a slot.
pub fn of_slot(service: Option<&Annotations>, slot: u64) -> Option<String> {
    let service = service.filter(|_| slot > 0)?;
    Some(HostNames::parse(service.labels.get(HOST_NAMES)?).of_slot(&service.name, slot))
}

/// The name that the label gives to a task, unless its spec has one.
pub fn of_task(task: &Task) -> Option<String> {
    if !task.spec.as_deref()?.container()?.hostname.is_empty() {
        return None;
    }
    of_slot(task.service_annotations.as_ref(), task.slot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_keeps_its_name_or_is_named_after_its_service() {
        let names = HostNames::parse("1=3f2a,x=y,2={{.Node.ID}},4=b");
        assert_eq!(names.to_string(), "1=3f2a,4=b");
        assert_eq!([1, 2].map(|slot| names.of_slot("Shop_queue", slot)), ["3f2a", "shop-queue-2"]);
        assert_eq!(HostNames::parse(&HostNames::default().to_string()), HostNames::default());
        assert!(is_valid(&names.of_slot(&"a".repeat(63), 1_000_000)));
    }
}
