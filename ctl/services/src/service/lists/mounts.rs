//! Mounts of a container, in Docker's words: `type=volume,source=data,target=/data,readonly`.

use std::path::{Component, Path};

use skep_ctl_base::input::{label, pairs};
use skep_input::{InvalidValue, quantities::memory_bytes};
use skep_proto::swarmkit::{
    Mount,
    mount::{
        BindOptions, Consistency, TmpfsOptions, Type, VolumeOptions, bind_options::Propagation,
    },
};

use super::super::parse::{Field, is_absolute, key_values};

/// Parses and validates the value of a mount option.
pub fn mount(text: &str) -> Result<Mount, InvalidValue> {
    let mut parsed = Mount { r#type: Type::Volume.into(), ..Mount::default() };
    for field in key_values(text)? {
        set(&mut parsed, &field)
            .map_err(|why| InvalidValue::new(format!("'{}': {why}", field.text())))?;
    }

    let kind = parsed.r#type();
    let foreign = |there: bool, of: Type| there && kind != of;
    if foreign(parsed.bind_options.is_some(), Type::Bind)
        || foreign(parsed.volume_options.is_some(), Type::Volume)
        || foreign(parsed.tmpfs_options.is_some(), Type::Tmpfs)
    {
        return Err(InvalidValue::new("some options do not match the type of the mount"));
    }

    let bind = parsed.bind_options.unwrap_or_default();
    if (bind.readonlynonrecursive || bind.readonlyforcerecursive) && !parsed.readonly {
        return Err(InvalidValue::new(
            "bind-recursive=writable and bind-recursive=readonly require readonly",
        ));
    }
    if bind.readonlyforcerecursive && bind.propagation() != Propagation::Rprivate {
        return Err(InvalidValue::new(
            "bind-recursive=readonly requires bind-propagation=rprivate",
        ));
    }

    match (kind, parsed.source.as_str()) {
        _ if parsed.target.is_empty() => return Err(InvalidValue::new("missing target=PATH")),
        (Type::Bind, "") => return Err(InvalidValue::new("missing source=PATH of the bind mount")),
        (Type::Bind, source) if !is_absolute(source) => {
            return Err(InvalidValue::new(format!(
                "source={source}: write an absolute path, or a relative one as ./…"
            )));
        }
        (Type::Volume, source) if source.starts_with('/') => {
            return Err(InvalidValue::new(format!("source={source} is a path: use type=bind")));
        }
        _ => {}
    }
    if !is_absolute(&parsed.target) {
        return Err(InvalidValue::new(format!("target={}: write an absolute path", parsed.target)));
    }
    Ok(parsed)
}

/// A path that begins in the working folder as a whole path, without asking whether it is there.
fn from_here(path: &str) -> Result<String, InvalidValue> {
    if !(path == "." || path == ".." || path.starts_with("./") || path.starts_with("../")) {
        return Ok(path.to_owned());
    }
    let here = std::env::current_dir()
        .map_err(|e| InvalidValue::new(format!("cannot read the working directory: {e}")))?;
    let mut whole = here;
    for part in Path::new(path).components() {
        match part {
            Component::ParentDir => {
                whole.pop();
            }
            Component::Normal(name) => whole.push(name),
            _ => {}
        }
    }
    whole
        .into_os_string()
        .into_string()
        .map_err(|_| InvalidValue::new("the path of the working directory is not UTF-8"))
}

fn set(mount: &mut Mount, field: &Field) -> Result<(), InvalidValue> {
    // Flags need no value.
    match field.key.as_str() {
        "readonly" | "ro" => mount.readonly = field.flag()?,
        "volume-nocopy" => volume(mount).nocopy = field.flag()?,
        "bind-nonrecursive" => bind(mount).nonrecursive = field.flag()?,
        key => return set_value(mount, key, field.value()?),
    }
    Ok(())
}

fn set_value(mount: &mut Mount, key: &str, value: &str) -> Result<(), InvalidValue> {
    let word = value.to_ascii_lowercase();
    match key {
        "type" => mount.set_type(match word.as_str() {
            "bind" => Type::Bind,
            "volume" => Type::Volume,
            "tmpfs" => Type::Tmpfs,
            "npipe" => Type::Npipe,
            "cluster" => Type::Cluster,
            _ => {
                return Err(InvalidValue::new(
                    "the type must be bind, volume, tmpfs, npipe or cluster",
                ));
            }
        }),
        "source" | "src" => mount.source = from_here(value)?,
        "target" | "dst" | "destination" => mount.target = value.into(),
        "consistency" => mount.set_consistency(match word.as_str() {
            "default" => Consistency::Default,
            "consistent" => Consistency::Consistent,
            "cached" => Consistency::Cached,
            "delegated" => Consistency::Delegated,
            _ => return Err(InvalidValue::new("write default, consistent, cached or delegated")),
        }),
        "bind-propagation" => bind(mount).set_propagation(match word.as_str() {
            "rprivate" => Propagation::Rprivate,
            "private" => Propagation::Private,
            "rshared" => Propagation::Rshared,
            "shared" => Propagation::Shared,
            "rslave" => Propagation::Rslave,
            "slave" => Propagation::Slave,
            _ => {
                return Err(InvalidValue::new(
                    "write private, rprivate, shared, rshared, slave or rslave",
                ));
            }
        }),
        "bind-recursive" => match word.as_str() {
            "enabled" => {}
            "disabled" => bind(mount).nonrecursive = true,
            "writable" => bind(mount).readonlynonrecursive = true,
            "readonly" => bind(mount).readonlyforcerecursive = true,
            _ => return Err(InvalidValue::new("write enabled, disabled, writable or readonly")),
        },
        "volume-subpath" => volume(mount).subpath = value.into(),
        "volume-label" => volume(mount).labels.extend(pairs(&[label(value)?])),
        "volume-driver" => {
            volume(mount).driver_config.get_or_insert_default().name = value.into();
        }
        "volume-opt" => {
            let driver = volume(mount).driver_config.get_or_insert_default();
            driver.options.extend(pairs(&[label(value)?]));
        }
        "tmpfs-size" => tmpfs(mount).size_bytes = memory_bytes(value)?,
        "tmpfs-mode" => {
            let mode = u32::from_str_radix(value, 8).ok().filter(|mode| *mode <= 0o7777);
            tmpfs(mount).mode =
                mode.ok_or_else(|| InvalidValue::new("write an octal mode such as 1777"))?;
        }
        _ => return Err(InvalidValue::new("unknown field")),
    }
    Ok(())
}

fn bind(mount: &mut Mount) -> &mut BindOptions {
    mount.bind_options.get_or_insert_default()
}

fn volume(mount: &mut Mount) -> &mut VolumeOptions {
    mount.volume_options.get_or_insert_default()
}

fn tmpfs(mount: &mut Mount) -> &mut TmpfsOptions {
    mount.tmpfs_options.get_or_insert_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_is_read() {
        let parsed = mount("type=bind,src=/a,dst=/b,readonly,bind-propagation=rslave").unwrap();
        assert_eq!(parsed.r#type(), Type::Bind);
        assert_eq!((parsed.source.as_str(), parsed.target.as_str()), ("/a", "/b"));
        assert!(parsed.readonly);
        assert_eq!(parsed.bind_options.unwrap().propagation(), Propagation::Rslave);
        assert!(!mount("target=/b,readonly=false").unwrap().readonly);

        let text = "source=data,target=/d,volume-driver=local,\"volume-opt=o=a,b\",volume-nocopy";
        let options = mount(text).unwrap().volume_options.unwrap();
        assert!(options.nocopy);
        assert_eq!(options.driver_config.unwrap().options["o"], "a,b");

        let tmpfs = mount("type=tmpfs,target=/t,tmpfs-size=1m,tmpfs-mode=1777").unwrap();
        let options = tmpfs.tmpfs_options.unwrap();
        assert_eq!((options.size_bytes, options.mode), (1 << 20, 0o1777));
    }

    #[test]
    fn what_is_incomplete_or_mixed_is_refused() {
        for text in [
            "type=bind,target=/b",
            "source=a",
            "type=floppy,target=/a",
            "junk,target=/a",
            "target=/a,readonly=perhaps",
            "type=bind,source=/a,target=/b,volume-nocopy",
            "type=tmpfs,target=/t,tmpfs-mode=9",
        ] {
            assert!(mount(text).is_err(), "{text}");
        }
    }
}
