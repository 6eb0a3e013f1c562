//! Secrets and configs.

use std::{borrow::Cow, io::Read as _};

use prost::bytes::Bytes;
use skep_proto::swarmkit;
use skep_shapes::{self as shapes, Driver};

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
            (None, _) => data(stack, secret, &mut budget)?,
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
        let spec = shapes::ConfigSpec {
            name: name.into(),
            labels: Cow::Owned(stack.labels_of(Some(config))?),
            data: data(stack, config, &mut budget)?,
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

/// Reads the payload from `file`, `environment` or `content`.
pub fn data(stack: &Stack, object: &Entry, budget: &mut Budget) -> Result<Bytes, Error> {
    let sources = [object.get("file"), object.get("environment"), object.get("content")];
    let data = match sources {
        [Some(file), None, None] => read_file(stack, file.text()?, &file),
        [None, Some(variable), None] => {
            let name = variable.text()?;
            let value = stack.variables.get(name);
            let missing = || variable.refuse(format_args!("the variable {name} has no value"));
            Ok(Bytes::copy_from_slice(value.ok_or_else(missing)?.as_bytes()))
        }
        [None, None, Some(content)] => Ok(Bytes::copy_from_slice(content.text()?.as_bytes())),
        _ => Err(object.refuse("write one of 'file', 'environment', 'content' and 'external'")),
    }?;
    budget.spend(data.len()).map_err(|cause| object.refuse(cause))?;
    Ok(data)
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
