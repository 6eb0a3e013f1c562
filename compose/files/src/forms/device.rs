//! Devices and requests for GPUs, in the form of the engine's API.

use serde_json::{Value, json};

use super::Entry;
use crate::Error;

/// The engine's count for all devices.
const ALL: i64 = -1;
const REQUEST_FIELDS: [&str; 5] = ["capabilities", "count", "device_ids", "driver", "options"];

/// An item of `devices`.
pub enum Device {
    /// A file of the host.
    Path(Value),
    /// A name of the Container Device Interface, such as `nvidia.com/gpu=all`.
    Cdi(String),
}

/// Parses `SOURCE[:TARGET[:PERMISSIONS]]`, or a mapping with these three.
pub fn parse(entry: &Entry) -> Result<Device, Error> {
    let [source, target, permissions] = if entry.node.as_map().is_some() {
        check_names(entry, &["source", "target", "permissions"])?;
        let field = |name| entry.read_or_default(name, Entry::text);
        [field("source")?, field("target")?, field("permissions")?]
    } else {
        match entry.text()? {
            // The name of a CDI device may have colons.
            name if is_cdi_name(name) => [name, "", ""],
            text => {
                let mut parts = text.splitn(3, ':');
                [(); 3].map(|()| parts.next().unwrap_or_default())
            }
        }
    };
    if is_cdi_name(source) {
        return Ok(Device::Cdi(source.to_owned()));
    }

    let target = if target.is_empty() { source } else { target };
    let permissions = if permissions.is_empty() { "rwm" } else { permissions };
    if !source.starts_with('/')
        || !target.starts_with('/')
        || permissions.contains(|c| !"rwm".contains(c))
    {
        return Err(entry.refuse("write /dev/SOURCE:/dev/TARGET:rwm, or VENDOR/CLASS=NAME"));
    }
    Ok(Device::Path(
        json!({ "PathOnHost": source, "PathInContainer": target, "CgroupPermissions": permissions }),
    ))
}

fn is_cdi_name(text: &str) -> bool {
    !text.starts_with('/') && text.split_once('=').is_some_and(|(kind, _)| kind.contains('/'))
}

/// Parses an item of `gpus` or of `deploy.resources.reservations.devices`.
pub fn request(entry: &Entry, is_gpu: bool) -> Result<Value, Error> {
    check_names(entry, &REQUEST_FIELDS)?;
    let ids = entry.read("device_ids", Entry::texts)?;
    let count = match entry.get("count") {
        Some(_) if ids.is_some() => {
            return Err(entry.refuse("write 'count' or 'device_ids', not both"));
        }
        Some(count) if count.word(&["all"]).is_err() => count.number()?,
        _ if ids.is_some() => 0,
        _ => ALL,
    };
    let mut capabilities = entry.read_or_default("capabilities", Entry::texts)?;
    capabilities.extend(is_gpu.then(|| "gpu".to_owned()));
    if capabilities.is_empty() {
        return Err(entry.refuse("missing 'capabilities: [gpu]'"));
    }
    Ok(json!({
        "Driver": entry.read_or_default("driver", Entry::text)?,
        "Count": count,
        "DeviceIDs": ids,
        "Capabilities": [capabilities],
        "Options": entry.read("options", Entry::labels)?,
    }))
}

/// Returns the request of `gpus: all`.
pub fn all_gpus() -> Value {
    json!({ "Count": ALL, "Capabilities": [["gpu"]] })
}

fn check_names(entry: &Entry, known: &[&str]) -> Result<(), Error> {
    match entry.entries()?.find(|(name, _)| !known.contains(name) && !name.starts_with("x-")) {
        Some((_, field)) => {
            Err(field.refuse(format_args!("unknown field: write {}", known.join(", "))))
        }
        None => Ok(()),
    }
}
