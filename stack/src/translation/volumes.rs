//! Anonymous volumes, `volumes_from`, and the paths of the nodes.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
};

use skep_objects::{service::is_job_spec, volumes::mounts};
use skep_proto::{
    local_data::is_disposable,
    pairing::is_docker_socket_mount,
    swarmkit::{Mount, mount::Type, service_spec::Mode},
};

use super::{
    ComposeProject, Context,
    draft::{Draft, Mounted},
    report::Report,
};
use crate::{
    Error,
    forms::{Entry, volume},
    names,
    objects::Stack,
    source::{cleaned, device_of},
    tree::Node,
};

/// Engines fill in the number of the replica.
pub const SLOT: &str = "{{.Task.Slot}}";
pub const FIRST_SLOT: &str = "1";

/// Compose gives a new container the anonymous volumes of the old one. A task gets empty ones, so
/// they need names.
pub fn name_anonymous(stack: &Stack, draft: &mut Draft, context: &Context, report: &mut Report) {
    let slot = match draft.spec.mode {
        _ if is_disposable(draft.spec.annotations.as_ref()) => return,
        // A job's slots begin at 0, for which engines fill in the node instead.
        Some(Mode::ReplicatedJob(job)) if job.total_completions > 1 => return,
        Some(Mode::Replicated(_)) => SLOT,
        _ => FIRST_SLOT,
    };
    let key = draft.key;
    let name =
        |target: &str| names::anonymous_volume(stack.name, key, &cleaned(Path::new(target)), slot);
    let mut declared = match context.image_volumes.get(draft.name()) {
        Some(paths) => Vec::from_iter(paths.iter().filter(|path| is_target(path)).cloned()),
        None => {
            let task = context.translated(draft.name()).and_then(|spec| spec.task.as_deref());
            let named = mounts(task).iter().filter(|mount| mount.source == name(&mount.target));
            named.map(|mount| mount.target.clone()).collect()
        }
    };
    // A job often runs the client of a database's image, and should not be tied to a node for it.
    if is_job_spec(&draft.spec) {
        declared.clear();
    }
    declared.sort();
    let image = draft.entry.get("image").unwrap_or(draft.entry.clone());
    for target in declared {
        if !draft.has_mount_at(Path::new(&target)) {
            let mount = Mount { r#type: Type::Volume.into(), target, ..Mount::default() };
            draft.mounts.push(Mounted { mount, entry: image.clone() });
        }
    }
    for Mounted { mount, entry } in &mut draft.mounts {
        if mount.r#type() == Type::Volume && mount.source.is_empty() {
            mount.source = name(&mount.target);
            mount.volume_options.get_or_insert_default().labels = stack.labels(Default::default());
            let (target, volume) = (&mount.target, mount.source.replace(SLOT, "SLOT"));
            report.change(entry, format!("the anonymous volume at {target} becomes {volume}"));
            if !context.volumes.contains(&mount.source.replace(SLOT, FIRST_SLOT)) {
                report.starts_empty(key, target);
            }
        }
    }
}

/// Warns of each path that the running service has in another volume.
pub fn check_replaced(draft: &Draft, context: &Context, report: &mut Report) {
    let Some(running) = context.running.get(draft.name()) else { return };
    let has_replicas = matches!(running.mode, Some(Mode::Replicated(mode)) if mode.replicas > 1);
    let shown = |mount: &Mount| {
        if has_replicas { mount.source.clone() } else { mount.source.replace(SLOT, FIRST_SLOT) }
    };
    let named = |mount: &&Mount| mount.r#type() == Type::Volume && !mount.source.is_empty();
    for old in mounts(running.task.as_deref()).iter().filter(named) {
        let is_here = |new: &&Mounted| Path::new(&new.mount.target) == Path::new(&old.target);
        let Some(Mounted { mount, entry }) = draft.mounts.iter().find(is_here) else { continue };
        let (before, now) = (shown(old), shown(mount));
        if before == now || now.is_empty() {
            continue;
        }
        let subpath = match old.volume_options.as_ref().map_or("", |options| &options.subpath) {
            "" => String::new(),
            subpath => format!(", with the subpath {subpath}"),
        };
        let target = &mount.target;
        let what = format!("{target} gets {now}, and its data so far stays in the volume {before}");
        let instead = format!("to keep using that, mount a volume with 'name: {before}'{subpath}");
        report.warn(entry, what, instead);
    }
}

fn is_target(path: &str) -> bool {
    path.starts_with('/') && !path.contains("{{")
}

/// Prepares the bind mounts of paths on the nodes, and makes a bind mount of each volume that binds
/// a path of the project.
pub fn check_host_paths(
    project: &ComposeProject,
    stack: &Stack,
    draft: &mut Draft,
    report: &mut Report,
) {
    for Mounted { mount, entry } in &mut draft.mounts {
        if let Some(path) = device(stack, entry).filter(|path| project.own_paths.contains(path)) {
            mount.set_type(Type::Bind);
            (mount.source, mount.volume_options) = (path.display().to_string(), None);
        }
        let source = cleaned(Path::new(&mount.source));
        if mount.r#type() != Type::Bind || project.own_paths.contains(&source) {
            continue;
        }
        if is_docker_socket_mount(mount) {
            let what = "Docker's socket shows only the containers on the node of the task, and \
                        answers calls about the swarm only on a manager";
            report.warn(entry, what, "");
            continue;
        }
        if entry.node.as_text().is_some() {
            mount.bind_options.get_or_insert_default().createmountpoint = true;
        }
        let path = &mount.source;
        if project.home_paths.contains(&source) {
            let what = format!("{path} is a path on the nodes, not on this machine");
            report.warn(entry, what, "write it in full, or other users deploy another path");
        } else if mount.bind_options.is_some_and(|options| options.createmountpoint) {
            report.change(entry, format!("runs on a node that has {path}, or else creates it"));
        } else {
            report.change(entry, format!("runs on a node that has {path}"));
        }
    }
}

/// The path that the declared volume of a mount binds.
fn device(stack: &Stack, mount: &Entry) -> Option<PathBuf> {
    let key = match mount.node.as_text() {
        Some(text) => volume::short(text).ok()?.source?,
        None => mount.node.get("source").and_then(Node::as_text)?,
    };
    let (entry, path) = device_of(&stack.root.get("volumes")?.get(key)?)?;
    Some(cleaned(&entry.location().file.folder.join(path)))
}

/// Gives services the mounts of those in their `volumes_from`.
pub fn inherit(drafts: &mut [Draft], report: &mut Report) -> Result<(), Error> {
    let indexes: HashMap<&str, usize> =
        drafts.iter().enumerate().map(|(index, draft)| (draft.key, index)).collect();
    let mut links = Vec::new();
    for (index, draft) in drafts.iter().enumerate() {
        let Some(list) = draft.entry.get("volumes_from") else { continue };
        // Of two mounts at one path, the later wins.
        for entry in Vec::from_iter(list.items()?).into_iter().rev() {
            let text = entry.text()?;
            let (key, access) = text.split_once(':').unwrap_or((text, "rw"));
            match indexes.get(key) {
                Some(&from) => {
                    report.change(&entry, format!("it gets the mounts of {key}"));
                    links.push((index, from, access == "ro", entry));
                }
                None if key == "container" => {
                    let why = "a task cannot use the volumes of a container outside the project";
                    report.lose(&entry, "volumes_from", why, "mount them by name");
                }
                None => report.refuse(&entry, format_args!("there is no active service '{key}'")),
            }
        }
    }
    // A service also passes on what it has inherited. Each round adds a mount or is the last.
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        for (index, from, is_read_only, entry) in &links {
            let (name, inherited) = (drafts[*from].name().to_owned(), drafts[*from].mounts.clone());
            let draft = &mut drafts[*index];
            draft.start_after(&name);
            for Mounted { mut mount, .. } in inherited {
                if mount.r#type() != Type::Tmpfs && !draft.has_mount_at(Path::new(&mount.target)) {
                    mount.source = mount.source.replace(SLOT, FIRST_SLOT);
                    mount.readonly |= is_read_only;
                    draft.mounts.push(Mounted { mount, entry: entry.clone() });
                    has_changed = true;
                }
            }
        }
    }
    Ok(())
}
