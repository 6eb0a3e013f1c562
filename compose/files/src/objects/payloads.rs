//! Secrets and configs.

use std::{borrow::Cow, io::Read as _};

use prost::bytes::Bytes;
use skep_docker_json::{self as shapes, Driver};
use skep_proto::{skep::PayloadOrigin, swarmkit};

use super::{
    Declared,
    stack::{Name, Stack},
};
use crate::{Error, budget::Budget, forms::Entry};

/// Maximum size of a file, which is more than a swarm accepts.
const BYTES_MAX: u64 = 4 << 20;

pub fn secrets(stack: &Stack) -> Result<Declared<swarmkit::SecretSpec>, Error> {
    let mut budget = Budget::default();
    each(stack, "secrets", |name, secret| {
        let driver = secret.read("driver", Entry::owned)?.filter(|driver| !driver.is_empty());
        let data = match (&driver, secret.get("file")) {
            (None, _) => secret_data(stack, &name, secret, &mut budget)?.unwrap_or_default(),
            (Some(_), None) => Bytes::new(),
            (Some(_), Some(file)) => {
                return Err(file.refuse("the driver provides the value: remove it"));
            }
        };
        let options = secret.read_or_default("driver_opts", Entry::labels)?;
        let spec = shapes::SecretSpec {
            name: name.into(),
            labels: Cow::Owned(stack.labels_of(Some(secret))?),
            data,
            driver: driver.map(|name| Driver { name: name.into(), options: Cow::Owned(options) }),
            templating: templating(secret)?,
        };
        Ok(spec.into())
    })
}

pub fn configs(stack: &Stack) -> Result<Declared<swarmkit::ConfigSpec>, Error> {
    let mut budget = Budget::default();
    each(stack, "configs", |name, config| {
        let origin = PayloadOrigin { name: name.clone(), ..PayloadOrigin::default() };
        let spec = shapes::ConfigSpec {
            name: name.into(),
            labels: Cow::Owned(stack.labels_of(Some(config))?),
            data: data(stack, origin, config, &mut budget)?.unwrap_or_default(),
            templating: templating(config)?,
        };
        Ok(spec.into())
    })
}

fn each<T>(
    stack: &Stack,
    section: &str,
    mut make: impl FnMut(String, &Entry) -> Result<T, Error>,
) -> Result<Declared<T>, Error> {
    let (mut made, mut external) = (Vec::new(), Vec::new());
    if let Some(section) = stack.root.get(section) {
        for (key, object) in section.entries()? {
            let Name { name, is_external } = stack.name_of(key, Some(&object))?;
            if is_external {
                external.push(name);
            } else {
                made.push(make(name, &object)?);
            }
        }
    }
    Ok(Declared { specs: made, external })
}

fn templating(object: &Entry) -> Result<Option<Driver<'static>>, Error> {
    let driver = object.read("template_driver", Entry::owned)?;
    Ok(driver.map(|name| Driver { name: name.into(), ..Driver::default() }))
}

/// Reads the data of the secret that is called `name` in the swarm. Returns `None` if an edit
/// leaves the secret unchanged.
pub fn secret_data(
    stack: &Stack,
    name: &str,
    secret: &Entry,
    budget: &mut Budget,
) -> Result<Option<Bytes>, Error> {
    let origin = PayloadOrigin { is_secret: true, name: name.into(), ..PayloadOrigin::default() };
    data(stack, origin, secret, budget)
}

/// Reads the payload from `file`, `environment` or `content`. An edit that lacks it reuses what the
/// swarm has, if that came from the same place.
fn data(
    stack: &Stack,
    mut origin: PayloadOrigin,
    object: &Entry,
    budget: &mut Budget,
) -> Result<Option<Bytes>, Error> {
    let sources = [object.get("file"), object.get("environment"), object.get("content")];
    let (data, is_lacking) = match sources {
        [Some(file), None, None] => {
            let path = file.text()?;
            path.clone_into(&mut origin.file);
            (read_file(stack, path, &file), !stack.file_system.has(path.as_ref()))
        }
        [None, Some(variable), None] => {
            let name = variable.text()?;
            name.clone_into(&mut origin.variable);
            let value =
                stack.variables.get_payload(name).map(|it| Bytes::copy_from_slice(it.as_bytes()));
            let is_lacking = value.is_none();
            let missing = || variable.refuse(format_args!("the variable {name} has no value"));
            (value.ok_or_else(missing), is_lacking)
        }
        [None, None, Some(content)] => {
            (Ok(Bytes::copy_from_slice(content.text()?.as_bytes())), false)
        }
        _ => {
            let advice = "write one of 'file', 'environment', 'content' and 'external'";
            return Err(object.refuse(advice));
        }
    };

    stack.trace.lock().payloads.insert((origin.is_secret, origin.name.clone()), origin.clone());
    let edit = stack.file_system.edit();
    if is_lacking && edit.is_some_and(|edit| edit.kept.payloads.contains(&origin)) {
        stack.trace.reuse(origin.is_secret, &origin.name);
        return Ok(None);
    }

    let data = data?;
    budget.spend(data.len()).map_err(|cause| object.refuse(cause))?;
    Ok(Some(data))
}

/// Reads the file that `entry` names.
pub fn read_file(stack: &Stack, path: &str, entry: &Entry) -> Result<Bytes, Error> {
    let mut bytes = Vec::new();
    stack
        .file_system
        .open(path.as_ref())
        .and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| entry.refuse(format_args!("{path}: {error}")))?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(entry.refuse(format_args!("{path} is larger than {BYTES_MAX} bytes")));
    }
    Ok(bytes.into())
}
