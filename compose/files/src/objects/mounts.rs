//! The mounts of a container: `volumes`, `tmpfs` and `shm_size`.

use std::borrow::Cow;

use skep_docker_json::{BindOptions, Driver, Mount, TmpfsOptions, VolumeOptions};

use super::stack::{Name, Stack};
use crate::{
    Error,
    forms::{Entry, tmpfs, volume},
};

const SHARED_MEMORY: &str = "/dev/shm";
const TYPES: [&str; 6] = ["volume", "bind", "tmpfs", "npipe", "cluster", "image"];
const PROPAGATIONS: [&str; 6] = ["rprivate", "private", "rshared", "shared", "rslave", "slave"];
const CONSISTENCIES: [&str; 4] = ["default", "consistent", "cached", "delegated"];

pub fn of(stack: &Stack, service: &Entry) -> Result<Vec<Mount<'static>>, Error> {
    let mut mounts = Vec::new();
    if let Some(volumes) = service.get("volumes") {
        for volume in volumes.items()? {
            mounts.push(match volume.node.as_map() {
                Some(_) => long(stack, &volume)?,
                None => short(stack, &volume)?,
            });
        }
    }
    if let Some(tmpfs) = service.get("tmpfs") {
        for text in tmpfs.texts()? {
            mounts.push(short_tmpfs(&tmpfs, &text)?);
        }
    }
    if let Some(size) = service.get("shm_size") {
        let options = TmpfsOptions { size_bytes: size.bytes()?, ..TmpfsOptions::default() };
        mounts.push(Mount {
            kind: "tmpfs".into(),
            target: SHARED_MEMORY.into(),
            tmpfs_options: Some(options),
            ..Mount::default()
        });
    }
    Ok(mounts)
}

/// Parses the short syntax `[SOURCE:]TARGET[:OPTIONS]`. Unknown options are ignored, as by Docker:
/// they are for other platforms.
fn short(stack: &Stack, entry: &Entry) -> Result<Mount<'static>, Error> {
    let parts = volume::short(entry.text()?).map_err(|cause| entry.refuse(cause))?;
    let options = || parts.options.into_iter().flat_map(|options| options.split(','));
    let propagation = options().rfind(|option| PROPAGATIONS.contains(option));
    let mount = Mount {
        target: parts.target.to_owned().into(),
        read_only: options().rfind(|option| matches!(*option, "ro" | "rw")) == Some("ro"),
        ..Mount::default()
    };

    // No source means an anonymous volume, a path a bind mount, and anything else a named volume.
    let Some(source) = parts.source else { return Ok(Mount { kind: "volume".into(), ..mount }) };
    if volume::is_path(source) {
        let bind = propagation.map(|propagation| BindOptions {
            propagation: propagation.to_owned().into(),
            ..BindOptions::default()
        });
        return Ok(Mount {
            kind: "bind".into(),
            source: source.to_owned().into(),
            bind_options: bind,
            ..mount
        });
    }

    if let Some(propagation) = propagation {
        return Err(
            entry.refuse(format_args!("'{propagation}' is for paths, and '{source}' is a volume"))
        );
    }
    let no_copy = options().any(|option| option == "nocopy");
    named(stack, entry, source, mount, VolumeOptions { no_copy, ..VolumeOptions::default() })
}

/// A volume that is declared under `volumes`.
fn named(
    stack: &Stack,
    entry: &Entry,
    source: &str,
    mount: Mount<'static>,
    options: VolumeOptions<'static>,
) -> Result<Mount<'static>, Error> {
    let declared = stack.find("volumes", source, entry)?;
    let Name { name, is_external } = stack.name_of(source, declared.as_ref())?;
    let mut options = options;
    if !is_external {
        let mut labels = stack.labels_of(declared.as_ref())?;
        labels.extend(options.labels.into_owned());
        options.labels = Cow::Owned(labels);
        let field = |key: &str| declared.as_ref().and_then(|declared| declared.get(key));
        let (driver, driver_options) = (field("driver"), field("driver_opts"));
        if driver.is_some() || driver_options.is_some() {
            let name = driver.map(|driver| driver.owned()).transpose()?.unwrap_or_default();
            let given = driver_options.map(|options| options.labels()).transpose()?;
            let given = Cow::Owned(given.unwrap_or_default());
            options.driver_config = Some(Driver { name: name.into(), options: given });
        }
    }
    Ok(Mount { kind: "volume".into(), source: name.into(), volume_options: Some(options), ..mount })
}

fn long(stack: &Stack, entry: &Entry) -> Result<Mount<'static>, Error> {
    let kind = entry.read("type", |kind| kind.word(&TYPES))?.unwrap_or("volume");
    let target = entry.get("target").ok_or_else(|| entry.refuse("missing 'target: PATH'"))?;
    let source = entry.read("source", Entry::owned)?.filter(|source| !source.is_empty());
    for options in ["bind", "volume", "tmpfs", "image"] {
        let is_applicable = options == kind || (options == "bind" && kind == "npipe");
        if let (Some(options), false) = (entry.get(options), is_applicable) {
            return Err(options.refuse(format_args!("the type is {kind}: remove it")));
        }
    }

    let consistency = entry.read("consistency", |word| word.word(&CONSISTENCIES))?;
    let mount = Mount {
        kind: kind.into(),
        target: target.owned()?.into(),
        read_only: entry.read_or_default("read_only", Entry::boolean)?,
        consistency: consistency.unwrap_or_default().into(),
        ..Mount::default()
    };
    let needed = || {
        source
            .clone()
            .ok_or_else(|| entry.refuse(format_args!("missing 'source' of a mount of type {kind}")))
    };

    match kind {
        "volume" => {
            let options = entry.read_or_default("volume", volume_options)?;
            match &source {
                Some(source) => named(stack, entry, source, mount, options),
                None => Ok(mount),
            }
        }
        "tmpfs" => {
            if source.is_some() {
                return Err(entry.refuse("a tmpfs has no 'source': remove it"));
            }
            Ok(Mount { tmpfs_options: entry.read("tmpfs", tmpfs_options)?, ..mount })
        }
        "image" => Err(entry.refuse("image mounts are not supported in swarm mode: use a volume")),
        "cluster" => {
            let source = needed()?;
            let name = if source.starts_with("group:") {
                source
            } else {
                stack.name_of(&source, stack.find("volumes", &source, entry)?.as_ref())?.name
            };
            Ok(Mount { source: name.into(), ..mount })
        }
        _ => {
            let bind_options = entry.read("bind", bind_options)?;
            Ok(Mount { source: needed()?.into(), bind_options, ..mount })
        }
    }
}

fn bind_options(bind: &Entry) -> Result<BindOptions<'static>, Error> {
    let words = ["enabled", "disabled", "writable", "readonly"];
    let recursive = bind.read("recursive", |word| word.word(&words))?;
    let propagation = bind.read("propagation", |word| word.word(&PROPAGATIONS))?;
    Ok(BindOptions {
        propagation: propagation.unwrap_or_default().into(),
        non_recursive: recursive == Some("disabled"),
        create_mountpoint: bind.read_or_default("create_host_path", Entry::boolean)?,
        read_only_non_recursive: recursive == Some("writable"),
        read_only_force_recursive: recursive == Some("readonly"),
    })
}

fn volume_options(volume: &Entry) -> Result<VolumeOptions<'static>, Error> {
    Ok(VolumeOptions {
        no_copy: volume.read_or_default("nocopy", Entry::boolean)?,
        labels: Cow::Owned(volume.read_or_default("labels", Entry::labels)?),
        subpath: volume.read_or_default("subpath", Entry::owned)?.into(),
        driver_config: None,
    })
}

fn tmpfs_options(tmpfs: &Entry) -> Result<TmpfsOptions, Error> {
    Ok(TmpfsOptions {
        size_bytes: tmpfs.read_or_default("size", Entry::bytes)?,
        mode: tmpfs.read_or_default("mode", Entry::mode)?,
        options: Vec::new(),
    })
}

/// An entry of `tmpfs`. Options that engines reject are left out, and get a note.
fn short_tmpfs(entry: &Entry, text: &str) -> Result<Mount<'static>, Error> {
    let parsed = tmpfs::parse(text).map_err(|cause| entry.refuse(cause))?;
    let options = TmpfsOptions {
        size_bytes: parsed.size_bytes,
        mode: parsed.mode,
        options: parsed.exec.map(|option| vec![option.to_owned()]).into_iter().collect(),
    };
    Ok(Mount {
        kind: "tmpfs".into(),
        target: parsed.target.to_owned().into(),
        read_only: parsed.read_only,
        tmpfs_options: parsed.has_options.then_some(options),
        ..Mount::default()
    })
}
