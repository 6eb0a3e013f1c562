//! `volumes_from`, replaced volumes, and the paths of the nodes.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
};

use skep_objects::volumes::mounts;
use skep_proto::{
    pairing::is_docker_socket_mount,
    swarmkit::{Mount, mount::Type, service_spec::Mode},
};

use super::{
    ComposeProject, Context,
    draft::{Draft, Mounted},
    record::{Earlier, EarlierMount},
    report::Report,
};
use crate::{
    Error,
    forms::{Entry, volume},
    objects::Stack,
    source::{HOME_VARIABLE, cleaned, device_of},
    tree::Node,
};

/// Engines fill in the number of the replica.
pub const SLOT: &str = "{{.Task.Slot}}";
pub const FIRST_SLOT: &str = "1";
/// The engine's default data folder.
const ENGINE_FOLDER: &str = "/var/lib/docker";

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

/// Prepares the bind mounts of paths on the nodes, and makes a bind mount of each volume that binds
/// a path of the project.
pub fn check_host_paths(
    project: &ComposeProject,
    stack: &Stack,
    draft: &mut Draft,
    earlier: &Earlier,
    context: &Context,
    report: &mut Report,
) {
    let service = draft.name().to_owned();
    let running = context.container(&service).map_or(&[][..], |container| &container.mounts);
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
            report.note(entry, what, "");
            continue;
        }
        // `docker compose config` prints the short syntax with `bind: {}`.
        let is_printed =
            entry.node.get("bind").and_then(Node::as_map).is_some_and(|all| all.is_empty());
        // With any option, a mount is private, and the engine refuses that for its own folder.
        let has_engine_folder =
            source.starts_with(ENGINE_FOLDER) || Path::new(ENGINE_FOLDER).starts_with(&source);
        let creates = entry.node.as_text().is_some() || is_printed && !running.contains(mount);
        if creates && (!has_engine_folder || mount.bind_options.is_some()) {
            mount.bind_options.get_or_insert_default().createmountpoint = true;
        }
        let path = &mount.source;
        if project.home_paths.contains(&source) {
            let before = earlier.at(&service, Path::new(&mount.target));
            check_home(project, &source, before.filter(|before| before.is_bind), entry, report);
        } else if mount.bind_options.is_some_and(|options| options.createmountpoint) {
            report.change(entry, format!("runs on a node that has {path}, or else creates it"));
        } else {
            report.change(entry, format!("runs on a node that has {path}"));
        }
    }
}

/// Checks a mount below the home folder. That folder depends on the user who deploys, and `sudo`
/// changes it.
fn check_home(
    project: &ComposeProject,
    path: &Path,
    before: Option<&EarlierMount>,
    entry: &Entry,
    report: &mut Report,
) {
    let variable = |name| project.project.variables.peek(name);
    let home = Path::new(variable(HOME_VARIABLE).unwrap_or_default());
    let rest = path.strip_prefix(home).unwrap_or(path);
    let of_user = variable("SUDO_USER").filter(|user| *user != "root").map(|user| {
        variable("SUDO_HOME").map_or(Path::new("/home").join(user), PathBuf::from).join(rest)
    });
    let of_user = of_user.filter(|of_user| of_user != path);

    // The user probably means the path that was deployed before, or else the one without `sudo`.
    let meant = match before.map(|before| Path::new(&before.source)) {
        Some(before) => Some(before).filter(|before| *before != path && before.ends_with(rest)),
        None => of_user.as_deref().filter(|of_user| of_user.exists()),
    };

    let (home, path) = (home.display(), path.display());
    if let Some(meant) = meant {
        let meant = meant.display();
        let cause = format!("the home folder is {home} now, so this is {path} and not {meant}");
        report.refuse(entry, format_args!("{cause}: write the path that you mean in full"));
    } else if of_user.is_some() {
        let what =
            format!("{path} is a path on the nodes, because sudo makes {home} the home folder");
        report.warn_unless_adopted(entry, what, "write the path that you mean in full");
    } else {
        let what = format!("{path} is a path on the nodes, not on this machine");
        report.note(entry, what, "write it in full, or other users deploy another path");
    }
}

/// Returns the host path behind a mount, if its declared volume is a bind mount.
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
        // If two mounts have the same target, the later one wins.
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
