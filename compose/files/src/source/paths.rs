//! Makes relative paths absolute, since the files that name them may be in different folders.

use std::path::{Component, Path, PathBuf};

use skep_objects::volumes::host_paths::binds_device;

use crate::{
    Error, Note,
    forms::{
        Entry,
        security::{SecurityOption, option},
        volume::{is_path, is_windows_path, short},
    },
    tree::{Node, Value},
};

/// Makes all paths of a project absolute. `home` replaces a leading `~`.
pub fn make_absolute(tree: &mut Node, home: Option<&str>) {
    let file_path = |node: &mut Node| file_path(node, home);
    for service in super::services_mut(tree) {
        let Some(fields) = service.as_map_mut() else { continue };
        for field in ["env_file", "label_file"] {
            if let Some(files) = fields.get_mut(field) {
                each_item(files, |file| match file.as_map_mut() {
                    Some(fields) => fields.get_mut("path").into_iter().for_each(file_path),
                    None => file_path(file),
                });
            }
        }
        if let Some(options) = fields.get_mut("security_opt") {
            each_item(options, seccomp_profile);
        }
        if let Some(volumes) = fields.get_mut("volumes") {
            each_item(volumes, |volume| mount(volume, home));
        }
    }
    for section in ["secrets", "configs"] {
        let section = tree.as_map_mut().and_then(|tree| tree.get_mut(section));
        let objects =
            section.and_then(Node::as_map_mut).into_iter().flat_map(|all| all.values_mut());
        for object in objects {
            let file = object.as_map_mut().and_then(|fields| fields.get_mut("file"));
            file.into_iter().for_each(file_path);
        }
    }
}

/// An uploaded file has no folder on the nodes.
pub fn refuse_relative_mounts(tree: &Node) -> Result<(), Error> {
    for (volume, source) in bind_sources(tree) {
        if is_relative(source) || source.starts_with('~') {
            let advice = "write its absolute path on the nodes, or use a volume or a config";
            return Err(volume.refuse(format_args!("'{source}' is relative: {advice}")));
        }
    }
    Ok(())
}

/// Collects the warnings of `stack deploy` about bind mounts with a relative source.
pub fn relative_binds(tree: &Node) -> Vec<Note> {
    let note = |(volume, source): (Entry, &str)| {
        let path = absolute(&volume.location().file.folder, source);
        let reason =
            format!("'{source}' is not sent to the nodes, so a task needs {path} on its own");
        let instead = "use a config or a volume, or deploy with 'skep up'";
        Note::new(volume.location(), &volume.path, reason, instead)
    };
    bind_sources(tree).into_iter().filter(|(_, source)| is_relative(source)).map(note).collect()
}

/// Lists the bind mounts of all services, with their sources.
pub fn bind_sources(tree: &Node) -> Vec<(Entry<'_>, &str)> {
    let volumes = section(tree, "services").filter_map(|service| service.get("volumes"));
    let mut sources = Vec::new();
    for volume in volumes.filter_map(|volumes| volumes.items().ok()).flatten() {
        let node = volume.node;
        let field = |name| node.get(name).and_then(Node::as_text);
        let source = match node.as_text() {
            Some(text) => {
                short(text).ok().and_then(|mount| mount.source).filter(|source| is_path(source))
            }
            None => field("source").filter(|_| field("type") == Some("bind")),
        };
        sources.extend(source.map(|source| (volume, source)));
    }
    sources
}

/// Lists the files whose content goes into service specs, such as those of `env_file`. Their paths
/// in `tree` must be absolute already.
pub fn unkept_files(tree: &Node) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for service in section(tree, "services") {
        let items = |field| match service.node.get(field) {
            Some(Node { value: Value::List(items), .. }) => items.as_slice(),
            other => other.map(std::slice::from_ref).unwrap_or_default(),
        };
        let files = items("env_file").iter().chain(items("label_file"));
        paths.extend(files.filter_map(|file| file.get("path").unwrap_or(file).as_text()));
        for text in items("security_opt").iter().filter_map(Node::as_text) {
            if let Some(SecurityOption::SeccompProfile(path)) = option(text) {
                paths.push(path);
            }
        }
    }
    paths.into_iter().map(PathBuf::from).collect()
}

/// Lists the declared local volumes that are bind mounts, with their host paths.
pub fn devices(tree: &Node) -> Vec<(Entry<'_>, &str)> {
    section(tree, "volumes").filter_map(|volume| device_of(&volume)).collect()
}

/// Returns the host path of a declared volume, if the `local` driver bind-mounts one.
pub fn device_of<'t>(volume: &Entry<'t>) -> Option<(Entry<'t>, &'t str)> {
    let driver = volume.node.get("driver").and_then(Node::as_text).unwrap_or("local");
    let options = volume.get("driver_opts")?;
    let is_bind = binds_device(options.node.get("o")?.as_text()?);
    let device = options.get("device").filter(|_| driver == "local" && is_bind)?;
    let path = device.node.as_text()?;
    Some((device, path))
}

fn section<'t>(tree: &'t Node, name: &str) -> impl Iterator<Item = Entry<'t>> + use<'t> {
    let entries = Entry::root(tree).get(name).and_then(|section| section.entries().ok());
    entries.into_iter().flatten().map(|(_, entry)| entry)
}

/// Returns whether the source of a bind mount is relative to the folder of its Compose file: it is
/// not empty, not absolute, not a Windows path, and does not start with `~`.
pub fn is_relative(source: &str) -> bool {
    !source.is_empty() && !source.starts_with(['/', '\\', '~']) && !is_windows_path(source)
}

fn each_item(node: &mut Node, change: impl Fn(&mut Node)) {
    match &mut node.value {
        Value::List(items) => items.iter_mut().for_each(change),
        _ => change(node),
    }
}

fn file_path(node: &mut Node, home: Option<&str>) {
    let folder = node.location.file.folder.clone();
    if let Value::Text(text) = &mut node.value {
        text.text = in_home(&text.text, home).unwrap_or_else(|| absolute(&folder, &text.text));
    }
}

fn seccomp_profile(node: &mut Node) {
    let folder = node.location.file.folder.clone();
    if let Value::Text(text) = &mut node.value
        && let Some(SecurityOption::SeccompProfile(path)) = option(&text.text)
    {
        text.text = format!("seccomp={}", absolute(&folder, path));
    }
}

/// Makes the source of a bind mount absolute, in the short or the long syntax.
fn mount(node: &mut Node, home: Option<&str>) {
    let folder = node.location.file.folder.clone();
    let resolve = |source: &str| match in_home(source, home) {
        Some(path) => path,
        _ if is_windows_path(source) || source.starts_with('\\') => source.to_owned(),
        _ => absolute(&folder, source),
    };
    match &mut node.value {
        Value::Text(text) => {
            let Ok(parts) = short(&text.text) else { return };
            if let Some(source) = parts.source.filter(|source| is_path(source)) {
                text.text = format!("{}{}", resolve(source), &text.text[source.len()..]);
            }
        }
        Value::Map(fields) => {
            let is_bind = fields.get("type").and_then(Node::as_text) == Some("bind");
            if let (true, Some(Node { value: Value::Text(source), .. })) =
                (is_bind, fields.get_mut("source"))
            {
                source.text = resolve(&source.text);
            }
        }
        Value::Null | Value::List(_) => {}
    }
}

/// Expands a leading `~`.
fn in_home(path: &str, home: Option<&str>) -> Option<String> {
    let rest = path.strip_prefix('~')?;
    Some(format!("{}{rest}", home?))
}

/// Resolves a path against `folder`, and removes `.` and `..`.
pub fn absolute(folder: &Path, path: &str) -> String {
    if Path::new(path).is_absolute() {
        return path.to_owned();
    }
    cleaned(&folder.join(path)).display().to_string()
}

/// Returns `path` relative to `folder`. Both must be absolute.
pub fn relative(folder: &Path, path: &Path) -> PathBuf {
    let mut up = PathBuf::new();
    for base in folder.ancestors() {
        if let Ok(below) = path.strip_prefix(base) {
            up.extend(below);
            return up;
        }
        up.push("..");
    }
    path.to_owned()
}

/// Removes `.` and `..` from an absolute path, without following links.
pub fn cleaned(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir => {
                clean.pop();
            }
            other => clean.push(other),
        }
    }
    clean
}
