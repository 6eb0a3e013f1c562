//! `skep up --in-place`: the paths of the project are paths of the node that has its folder.

use std::path::Path;

use skep_objects::labels::PROJECT_FOLDER;
use skep_proto::swarmkit::mount::Type;

use super::{
    ComposeProject, Context,
    draft::{Draft, Mounted},
    record::Earlier,
    report::Report,
};
use crate::{
    names,
    source::{cleaned, relative},
    tree::Node,
};

/// Points the bind mounts of the project's paths at that folder, and their services at its node.
pub fn mount(
    project: &ComposeProject,
    drafts: &mut [Draft],
    earlier: &Earlier,
    context: &Context,
    report: &mut Report,
) {
    let Some(folder) = &context.in_place else { return };
    for draft in drafts {
        let (service, mut has_path) = (draft.name().to_owned(), false);
        for Mounted { mount, entry } in &mut draft.mounts {
            let source = cleaned(Path::new(&mount.source));
            if mount.r#type() != Type::Bind || !project.own_paths.contains(&source) {
                continue;
            }
            has_path = true;
            // An edit in the dashboard has the project in another folder.
            let path = cleaned(&Path::new(&folder.path).join(relative(&project.folder, &source)));
            mount.source = path.display().to_string();
            // `docker compose config` prints the short syntax with `bind: {}`.
            let options = entry.node.get("bind").and_then(Node::as_map);
            if entry.node.as_text().is_some() || options.is_some_and(|all| all.is_empty()) {
                mount.bind_options.get_or_insert_default().createmountpoint = true;
            }
            report.change(entry, format!("mounts {} of {}", mount.source, folder.hostname));

            let Some(before) = earlier.at(&service, Path::new(&mount.target)) else { continue };
            let has_copy = names::is_path_volume(&project.name, &before.source)
                && context.volumes.contains(&before.source);
            if has_copy && !before.is_read_only {
                let cause = format!(
                    "the current data of {} is in the volume {}: first copy it back with 'skep \
                     down --to-compose', and then run 'skep up --adopt --in-place'",
                    mount.source, before.source
                );
                report.refuse(entry, cause);
            }
        }
        if has_path {
            // Another node could have another checkout at the same path.
            let constraints = &mut draft.task.placement.get_or_insert_default().constraints;
            constraints.push(format!("node.hostname=={}", folder.hostname));
            draft.labels().insert(PROJECT_FOLDER.into(), folder.path.clone());
        }
    }
}
