//! Keeps services off the engines that would ignore one of their fields.

use skep_objects::{
    labels::{self, MIN_ENGINE},
    task::engine_fields::{SECURITY_ENGINE, SUBPATH_ENGINE, TMPFS_ENGINE},
};
use skep_proto::swarmkit::{ContainerSpec, Mount, Privileges, privileges};

use super::{Context, draft::Draft, report::Report};

/// Sets the label `skep.min-engine`, and refuses a service that no node can run. The scheduler
/// finds subpaths by itself.
pub fn require(draft: &mut Draft, context: &Context, report: &mut Report) {
    let lacks = |version| context.newest_engine.filter(|newest| *newest < version);
    for mounted in &draft.mounts {
        let options = mounted.mount.volume_options.as_ref();
        if let Some(newest) = lacks(SUBPATH_ENGINE)
            && options.is_some_and(|options| !options.subpath.is_empty())
        {
            let cause = format!(
                "mounting a part of a volume needs Docker Engine {SUBPATH_ENGINE}, and the newest \
                 node has {newest}: upgrade it, or mount a folder that is within no other mount; \
                 a file that is only read needs :ro"
            );
            report.refuse(&mounted.entry, cause);
        }
    }
    if draft.label(MIN_ENGINE).is_some() {
        return;
    }
    let mounts = Vec::from_iter(draft.mounts.iter().map(|mounted| mounted.mount.clone()));
    let running =
        context.translated(draft.name()).filter(|spec| labels::text(spec, MIN_ENGINE).is_none());
    let running = running.and_then(|spec| spec.container());
    let had = running.map(|container| new_fields(container, &container.mounts)).unwrap_or_default();
    let mut required = None;
    for (field, version) in new_fields(&draft.container, &mounts) {
        let entry = draft.entry.get(field).unwrap_or(draft.entry.clone());
        let why = format!("Docker Engine before {version} ignores it");
        if had.contains(&(field, version)) && !report.ignores(field) {
            // The service may already run on such an engine, and must be able to restart there.
            let instead =
                format!("to keep the service off those, add the label {MIN_ENGINE}: {version}");
            report.note(&entry, why, instead);
        } else if lacks(version).is_some() || report.ignores(field) {
            report.lose(&entry, field, &why, "upgrade a node");
        } else {
            report.change(&entry, format!("the service needs Docker Engine {version}"));
            required = required.max(Some(version));
        }
    }
    draft.labels().extend(required.map(|version| (MIN_ENGINE.to_owned(), version.to_string())));
}

/// Lists the fields in use that old engines ignore, each with the first engine version that
/// supports it.
fn new_fields(container: &ContainerSpec, mounts: &[Mount]) -> Vec<(&'static str, u32)> {
    let is_new = |privileges: &Privileges| {
        privileges.no_new_privileges
            || privileges
                .seccomp
                .iter()
                .any(|options| options.mode() != privileges::seccomp_opts::SeccompMode::Default)
            || privileges
                .apparmor
                .iter()
                .any(|options| options.mode() != privileges::app_armor_opts::AppArmorMode::Default)
    };
    let mut options = mounts.iter().filter_map(|mount| mount.tmpfs_options.as_ref());
    let fields = [
        (container.privileges.iter().any(is_new), "security_opt", SECURITY_ENGINE),
        (options.any(|tmpfs| tmpfs.options.contains("\"exec\"")), "tmpfs", TMPFS_ENGINE),
    ];
    fields
        .into_iter()
        .filter(|(is_used, ..)| *is_used)
        .map(|(_, field, version)| (field, version))
        .collect()
}
