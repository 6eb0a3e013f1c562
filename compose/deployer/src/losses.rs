//! Warns of what new specs take away although all their tasks run: host names, data, and updates.

use std::{collections::BTreeSet, path::Path};

use skep_objects::{
    https::{
        https_route::{Claim, claims},
        plain_router_names,
    },
    images::auto_update::schedule,
    labels::{self, AUTO_UPDATE},
    volumes::{driver_option, host_paths, is_per_task, mounts, spec_name},
};
use skep_proto::swarmkit::{Mount, ServiceSpec, mount::Type};

use crate::content::listed;

/// Returns one warning that lists the addresses which the specs `before` serve and the specs
/// `after` do not. Returns `None` if no address is lost.
pub fn of_sites<'s>(
    before: impl IntoIterator<Item = &'s ServiceSpec>,
    after: impl IntoIterator<Item = &'s ServiceSpec>,
) -> Option<String> {
    let mut lost: BTreeSet<Claim> = before.into_iter().flat_map(addresses).collect();
    for spec in after {
        if lost.is_empty() {
            break;
        }
        let kept = addresses(spec);
        lost.retain(|old| !kept.iter().any(|new| new.covers(&old.name, &old.path)));
    }
    let lost: Vec<String> = lost.iter().map(Claim::to_string).collect();
    (!lost.is_empty())
        .then(|| format!("visitors can no longer reach {} after this change", listed(lost, ", ")))
}

/// Returns a warning for each named volume that `old` writes to and `new` does not mount, or binds
/// to another host path.
pub fn of_volumes(old: &ServiceSpec, new: &ServiceSpec) -> Vec<String> {
    let (service, kept) = (spec_name(new), mounts(new.task.as_deref()));
    let mut warnings = Vec::new();
    for mount in mounts(old.task.as_deref()) {
        let Mount { source, target, .. } = mount;
        if mount.readonly || !is_named_volume(mount) {
            continue;
        }
        if let Some(same) = kept.iter().find(|other| other.source == *source) {
            warnings.extend(ignored_path(service, mount, same));
            continue;
        }
        let successor = kept.iter().find(|other| other.target == *target && is_named_volume(other));
        let effect = match successor {
            Some(other) => {
                format!("starts with an empty volume at {target}, unless {} exists", other.source)
            }
            None => format!("starts without its data at {target}"),
        };
        warnings.push(format!(
            "service {service} {effect}; it no longer uses volume {source}, whose data is neither \
             copied nor deleted"
        ));
    }
    warnings
}

/// An engine ignores new options for a volume that exists, but backups follow the spec.
fn ignored_path(service: &str, old: &Mount, new: &Mount) -> Option<String> {
    let path = host_paths::source(new)?;
    (driver_option(old, "device").map(Path::new) != Some(Path::new(path))).then(|| {
        format!(
            "service {service} does not get {path}, because volume {} keeps the options that it \
             was created with; give the volume another name, or mount the path itself",
            new.source
        )
    })
}

/// A warning if only `old` has the label for automatic updates, as after `skep service update`.
pub fn of_updates(old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    (schedule(old).is_some() && labels::text(new, AUTO_UPDATE).is_none()).then(|| {
        format!("service {} no longer gets new images by itself; to keep that, write the label {AUTO_UPDATE} in its file", spec_name(new))
    })
}

fn addresses(spec: &ServiceSpec) -> Vec<Claim> {
    let of_routers = plain_router_names(spec).into_iter();
    let mut all = claims(spec);
    all.extend(of_routers.map(|name| Claim { name, path: String::new() }));
    all
}

fn is_named_volume(mount: &Mount) -> bool {
    mount.r#type() == Type::Volume && !is_per_task(mount)
}
