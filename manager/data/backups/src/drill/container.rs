//! The container of a drill: that of the service, with nothing that leads to live data. Pure.

use std::path::Path;

use skep_objects::{
    backups::data_names,
    quote::bare,
    service::{is_being_updated, one_off::fill_templates},
    task::host_names,
    volumes::{
        host_paths::{self, is_of_system},
        mounts_any, name as volume_name,
    },
};
use skep_proto::{
    skep::{
        Backup, DrillCommand, DrillFile, DrillOptions, RunVolume, backup::Kind, backup_run::Mode,
    },
    swarmkit::{
        Config, ContainerSpec, FileTarget, Mount, Secret, Service, config_reference,
        mount::{Type, VolumeOptions},
        secret_reference,
    },
};
use skep_records::{blocked, swarm_images::pull_options};
use skep_store::Tables;
use skep_volumes::{
    Result, refuse,
    users::{self, User},
};

use crate::{choice::Choice, sources::Source};

/// Files of the system that a container may need in order to start.
const HARMLESS_PATHS: [&str; 4] = ["/etc/group", "/etc/localtime", "/etc/passwd", "/etc/timezone"];
/// The minimum length of a secret that is redacted. Redacting a shorter one would hide ordinary
/// words.
const SECRET_CHARS_MIN: usize = 4;

/// Returns the newest backups of the data that the task mounts, except `left_out`. The backups of
/// `source` come first.
pub fn backups(
    choice: &Choice,
    source: &Source,
    user: &User,
    left_out: &[String],
) -> Result<Vec<Backup>> {
    let is_mounted = |name: &String| {
        mounts_any(&user.task, std::slice::from_ref(name)) && !left_out.contains(name)
    };
    let stack = &source.run.stack;
    let mut backups: Vec<Backup> = Vec::new();

    // The drill is about the data of its own source, so each part of that must have a backup.
    let dump = &source.run.volumes[..source.run.volumes.len() - source.files().len()];
    for volume in dump.iter().chain(source.files().iter().filter(|file| is_mounted(&file.name))) {
        let Some(backup) = newest_of_stack(choice, volume, stack) else {
            return refuse(format!("{} has no backup yet; run 'skep backup run'", volume.name));
        };
        if !backups.contains(backup) {
            backups.push(backup.clone());
        }
    }

    // The task may also mount data that is saved with another service of its stack and node.
    let dumped = user.selection().map(|all| all.dumped).unwrap_or_default();
    let on_node = choice.sources.iter().filter(|other| other.run.node_id == source.run.node_id);
    for volume in on_node.filter(|other| other.run.stack == *stack).flat_map(Source::files) {
        // A dump is loaded into empty volumes, so those get no backup of their files.
        if !is_mounted(&volume.name) || dumped.contains(&volume.name) {
            continue;
        }
        if let Some(backup) = newest_of_stack(choice, volume, stack)
            && !backups.contains(backup)
        {
            backups.push(backup.clone());
        }
    }
    Ok(backups)
}

/// Returns the names of the source's data that is too large for a drill. Such data gets an empty
/// mount.
pub fn oversized(choice: &Choice, source: &Source, free_bytes: u64) -> Vec<String> {
    let newest = |volume: &RunVolume| choice.newest(&volume.name, volume.slot);
    let partial = source.files().iter().filter_map(newest).find(|backup| backup.is_partial);
    let has_dump = source.run.mode() == Mode::Command;
    let mut names = Vec::new();
    for volume in source.files() {
        let is_too_large = match (newest(volume), partial) {
            // The newest run has left it out.
            (backup, Some(partial)) => !backup.is_some_and(|it| it.is_of_same_run(partial)),
            // A dump does not depend on the files beside it, and needs room for its database.
            (Some(backup), None) => has_dump && backup.size_bytes > free_bytes / 2,
            (None, None) => false,
        };
        if is_too_large {
            names.push(volume.name.clone());
        }
    }
    names
}

/// Returns the newest backup of a volume, unless another stack made it. A deployer must not read
/// the backups of a removed stack that had a volume of the same name.
fn newest_of_stack<'c>(choice: &'c Choice, volume: &RunVolume, stack: &str) -> Option<&'c Backup> {
    let newest = choice.newest(&volume.name, volume.slot);
    newest.filter(|backup| choice.catalog.is_of_stack(backup, stack))
}

/// Builds the command for a drill. Refuses if the service could fail for a reason other than its
/// backup, such as an unfinished update.
pub fn command(
    tables: &Tables,
    user: &User,
    backups: Vec<Backup>,
    options: DrillOptions,
) -> Result<DrillCommand> {
    let name = user.name();
    if is_being_updated(&user.service) {
        return refuse(format!("an update of {name} has not ended, so its image may not work"));
    }
    on_backups(tables, user, backups, options)
}

/// Builds the container from the current spec. An older task may have more rights than the author
/// of the commands in the labels.
pub fn on_backups(
    tables: &Tables,
    user: &User,
    backups: Vec<Backup>,
    options: DrillOptions,
) -> Result<DrillCommand> {
    let name = user.name();
    if let Some(why) = blocked::reason(tables, &user.task) {
        return refuse(format!("{name} may not start: {why}"));
    }
    let task = user.service.spec.as_ref().and_then(|spec| spec.task.as_deref());
    let Some(mut container) = task.and_then(|task| task.container()).cloned() else {
        return refuse(format!("{name} runs no container"));
    };
    fill_templates(&mut container, name, user.task.slot);
    if container.hostname.is_empty() {
        let annotations = user.service.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
        container.hostname = host_names::of_slot(annotations, user.task.slot).unwrap_or_default();
    }
    // The service's names lead to itself, as they do on its networks.
    let aliases = task.into_iter().flat_map(|task| &task.networks).flat_map(|it| &it.aliases);
    let own_names = aliases.map(String::as_str).chain([name]);
    container.hosts = own_names.map(|name| format!("127.0.0.1 {name}")).collect();
    container.pull_options = pull_options(tables, &container);
    let dumped_paths = dumped_paths(user, &container.mounts);
    container.mounts =
        container.mounts.iter().filter_map(|all| isolated(tables, user, all, &backups)).collect();
    let limits = task.and_then(|task| task.resources.as_ref()?.limits.clone()).unwrap_or_default();
    Ok(DrillCommand {
        files: files(tables, &container)?,
        container: Some(container),
        backups,
        options: Some(options),
        memory_bytes: limits.memory_bytes,
        nano_cpus: limits.nano_cpus,
        dumped_paths,
        loaded_path: String::new(),
        may_be_incomplete: false,
        has_neighbours: has_neighbours(tables, &user.service),
    })
}

/// Returns the paths at which the task has the data that its dump covers.
fn dumped_paths(user: &User, mounts: &[Mount]) -> Vec<String> {
    let dumped = user.selection().map(|selection| selection.dumped).unwrap_or_default();
    let is_dumped = |mount: &&Mount| {
        let name = match host_paths::source(mount) {
            Some(path) => Some(data_names::of_path(user.name(), path)),
            None => volume_name(mount, user.name(), user.task.slot),
        };
        name.is_some_and(|name| dumped.contains(&name))
    };
    mounts.iter().filter(is_dumped).map(|mount| mount.target.clone()).collect()
}

/// Returns whether another service shares a network with this service.
fn has_neighbours(tables: &Tables, service: &Service) -> bool {
    fn networks(service: &Service) -> impl Iterator<Item = &String> {
        service.task_spec().into_iter().flat_map(|task| &task.networks).map(|it| &it.target)
    }
    let own = Vec::from_iter(networks(service));
    let mut others = tables.all::<Service>().filter(|other| other.id != service.id);
    others.any(|other| networks(other).any(|network| own.contains(&network)))
}

/// Returns the mount that replaces a service's mount in the drill's container, or `None` to omit
/// it.
///
/// Data with a backup gets that backup. A read-only mount of files that no task writes stays.
/// Anything else could lead to live data, and becomes an empty volume.
fn isolated(tables: &Tables, user: &User, mount: &Mount, backups: &[Backup]) -> Option<Mount> {
    let as_volume = |source: &str, subpath: String| Mount {
        r#type: Type::Volume.into(),
        source: source.to_owned(),
        target: mount.target.clone(),
        readonly: mount.readonly,
        volume_options: Some(VolumeOptions { subpath, ..Default::default() }),
        ..Default::default()
    };
    let mut files = backups.iter().filter(|backup| backup.kind() == Kind::Files);
    let is_constant = |name: &str| mount.readonly && !is_written(tables, user, name);
    let empty = as_volume("", String::new());
    let subpath = mount.volume_options.clone().unwrap_or_default().subpath;
    match (host_paths::source(mount), mount.r#type()) {
        (_, Type::Tmpfs) => Some(mount.clone()),
        // The sockets and the folders of the system are left out, apart from a few harmless files.
        (Some(path), Type::Bind) if is_of_system(path) => {
            let is_harmless = mount.readonly && HARMLESS_PATHS.contains(&path);
            if is_harmless { Some(mount.clone()) } else { None }
        }
        (Some(path), kind) => {
            // The backup may be of this host path, or of a folder above it.
            for backup in files {
                if let Some(saved_path) = data_names::path(&backup.volume)
                    && let Ok(below) = Path::new(path).join(&subpath).strip_prefix(saved_path)
                {
                    return Some(as_volume(&backup.volume, below.display().to_string()));
                }
            }
            if is_of_system(path) || !is_constant(&data_names::of_path(user.name(), path)) {
                return Some(empty);
            }
            let volume = volume_name(mount, user.name(), user.task.slot).unwrap_or_default();
            Some(if kind == Type::Bind { mount.clone() } else { as_volume(&volume, subpath) })
        }
        (None, Type::Volume) => {
            let Some(name) = volume_name(mount, user.name(), user.task.slot) else {
                return Some(empty);
            };
            // For the name of a backup, the node mounts the restored data. It mounts any other
            // named volume read-only.
            let has_backup = files.any(|backup| backup.volume == name);
            if has_backup || is_constant(&name) {
                return Some(as_volume(&name, subpath));
            }
            Some(empty)
        }
        (None, _) => Some(empty),
    }
}

/// Whether a task on the node writes there, and so may have live data or a socket there.
fn is_written(tables: &Tables, user: &User, name: &str) -> bool {
    let node_id = user.node.map(|node| node.to_string()).unwrap_or_default();
    users::of_volumes(tables, &[name.to_owned()], &node_id).iter().any(|other| {
        let mut binds = skep_objects::volumes::binds(&other.task);
        other.volumes.iter().any(|volume| volume.name == name && !volume.is_read_only)
            || binds.any(|bind| bind.is_written && data_names::contains(name, bind.path))
    })
}

/// Returns the container's secrets and configs as files, at the paths that an engine would use.
fn files(tables: &Tables, container: &ContainerSpec) -> Result<Vec<DrillFile>> {
    let mut files = Vec::new();
    for reference in &container.secrets {
        let Some(secret_reference::Target::File(target)) = &reference.target else { continue };
        let spec =
            tables.get_text::<Secret>(&reference.secret_id).and_then(|one| one.spec.as_ref());
        let plain = spec.filter(|spec| spec.driver.is_none() && spec.templating.is_none());
        let data = plain.map(|spec| spec.data.to_vec());
        files.push(file("/run/secrets", target, data, &reference.secret_name)?);
    }
    for reference in &container.configs {
        let Some(config_reference::Target::File(target)) = &reference.target else { continue };
        let spec =
            tables.get_text::<Config>(&reference.config_id).and_then(|one| one.spec.as_ref());
        let data = spec.filter(|spec| spec.templating.is_none()).map(|spec| spec.data.to_vec());
        files.push(file("/", target, data, &reference.config_name)?);
    }
    Ok(files)
}

/// Builds the file for one secret or config. `data` is `None` if the store does not have its final
/// content, which is an error.
fn file(folder: &str, target: &FileTarget, data: Option<Vec<u8>>, name: &str) -> Result<DrillFile> {
    let Some(data) = data else {
        return refuse(format!(
            "a drill cannot provide {}, which is gone or has a driver or a template",
            bare(name)
        ));
    };
    let name = Path::new(folder).join(&target.name).display().to_string();
    Ok(DrillFile { target: Some(FileTarget { name, ..target.clone() }), data: data.into() })
}

/// Masks the content of these files in the output of the container, because that output goes into
/// findings and notifications.
pub fn hide_secrets(text: &mut String, files: &[DrillFile]) {
    for value in files.iter().filter_map(|file| std::str::from_utf8(&file.data).ok()) {
        if value.trim().len() >= SECRET_CHARS_MIN {
            *text = text.replace(value.trim(), "***");
        }
    }
}
