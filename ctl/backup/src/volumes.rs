//! Warns about the data in local volumes during a restore. A backup has the volumes' pins, but not
//! their data.

use std::collections::{BTreeMap, BTreeSet};

use skep_objects::volumes::{of_slot, slots, spec_name};
use skep_proto::{
    skep::{LocalVolume, VolumePin},
    swarmkit::{ServiceSpec, StoreSnapshot},
};
use skep_records::Typed as _;

/// The slots of a service whose volumes are named.
const SLOTS_MAX: usize = 100;

/// Decodes the volume pins in a backup, and skips unreadable ones.
pub fn pins(objects: &StoreSnapshot) -> Vec<VolumePin> {
    let stored = objects.resources.iter().filter(|resource| resource.kind == VolumePin::KIND);
    stored.filter_map(|resource| skep_records::decode(resource).ok()).collect()
}

/// Describes the pins that a restore of the whole swarm brings back, with one line for each node.
pub fn of_swarm(pins: &[VolumePin]) -> Vec<String> {
    if pins.is_empty() {
        return Vec::new();
    }
    let mut by_host: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for pin in pins {
        by_host.entry(pin.hostname.as_str()).or_default().insert(pin.name.as_str());
    }
    let mut lines = vec!["Note: the backup has no data of volumes, and pins these:".to_owned()];
    for (host, names) in by_host {
        lines.push(format!("On {host}: {}", Vec::from_iter(names).join(", ")));
    }
    lines.push(
        "Their tasks start only after the node has confirmed that it still has the newest data. If \
         a task waits, see 'skep doctor'."
            .to_owned(),
    );
    lines
}

/// Collects the warnings for a service that gets the `restored` spec in the running swarm.
pub fn of_service(
    restored: &ServiceSpec,
    live: Option<&ServiceSpec>,
    saved_pins: &[VolumePin],
    pinned_now: &[LocalVolume],
) -> Vec<String> {
    let (service, mounted) = (spec_name(restored), names(restored));
    let lost_pins = saved_pins.iter().filter(|pin| {
        mounted.contains(&pin.name) && !pinned_now.iter().any(|volume| volume.name == pin.name)
    });
    let mut warnings = Vec::from_iter(lost_pins.map(|VolumePin { name, hostname, .. }| {
        format!(
            "volume {name} was pinned on {hostname}, and a pin is not restored, so {service} may \
             start without its data; see 'skep volume pin --help'"
        )
    }));
    for name in live.map(names).unwrap_or_default().difference(&mounted) {
        warnings.push(format!(
            "{service} does not mount volume {name} in the backup; that data stays on its node"
        ));
    }
    warnings
}

fn names(spec: &ServiceSpec) -> BTreeSet<String> {
    let mounted = slots(spec).take(SLOTS_MAX).flat_map(|slot| of_slot(spec, slot));
    mounted.map(|volume| volume.name).collect()
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{ContainerSpec, Mount, TaskSpec, mount::Type, task_spec::Runtime};

    use super::*;

    fn pin(name: &str, hostname: &str) -> VolumePin {
        VolumePin { name: name.into(), hostname: hostname.into(), ..Default::default() }
    }

    fn mounting(name: &str) -> ServiceSpec {
        let mount =
            Mount { r#type: Type::Volume.into(), source: name.into(), ..Default::default() };
        let container = ContainerSpec { mounts: vec![mount], ..Default::default() };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        ServiceSpec { task: Some(task.into()), ..Default::default() }
    }

    #[test]
    fn each_pin_is_named_with_its_node() {
        let lines = of_swarm(&[pin("b", "n1"), pin("c", "n2"), pin("a", "n1")]);
        assert_eq!(lines[1..3], ["On n1: a, b", "On n2: c"]);
        assert!(of_swarm(&[]).is_empty());
    }

    #[test]
    fn a_restored_service_names_a_lost_pin_and_a_volume_that_it_leaves() {
        let (restored, saved) = (mounting("data"), [pin("data", "n1")]);
        let warnings = of_service(&restored, Some(&mounting("new")), &saved, &[]);
        assert!(
            warnings[0].contains("data was pinned on n1") && warnings[1].contains("volume new")
        );
        let pinned = [LocalVolume { name: "data".into(), ..Default::default() }];
        assert!(of_service(&restored, Some(&restored), &saved, &pinned).is_empty());
    }
}
