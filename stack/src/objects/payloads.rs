//! Secrets and configs.

use std::{borrow::Cow, fs::File, io::Read as _};

use prost::bytes::Bytes;
use skep_proto::swarmkit;
use skep_shapes::{self as shapes, Driver};

use super::stack::{Name, Stack};
use crate::{Error, forms::Entry};

/// More than any payload that a swarm takes.
const BYTES_MAX: u64 = 4 << 20;

/// Those to make, and the names of those that have to exist.
type Made<T> = (Vec<T>, Vec<String>);

pub fn secrets(stack: &Stack) -> Result<Made<swarmkit::SecretSpec>, Error> {
    each(stack, "secrets", |name, secret| {
        let driver = secret.read("driver", Entry::owned)?.filter(|driver| !driver.is_empty());
        let data = match (&driver, secret.get("file")) {
            (None, _) => data(stack, secret)?,
            (Some(_), None) => Bytes::new(),
            (Some(_), Some(file)) => return Err(file.refuse("the driver has the value: remove it")),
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

pub fn configs(stack: &Stack) -> Result<Made<swarmkit::ConfigSpec>, Error> {
    each(stack, "configs", |name, config| {
        let spec = shapes::ConfigSpec {
            name: name.into(),
            labels: Cow::Owned(stack.labels_of(Some(config))?),
            data: data(stack, config)?,
            templating: templating(config)?,
        };
        Ok(spec.into())
    })
}

fn each<T>(
    stack: &Stack,
    section: &str,
    make: impl Fn(String, &Entry) -> Result<T, Error>,
) -> Result<Made<T>, Error> {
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
    Ok((made, external))
}

fn templating(object: &Entry) -> Result<Option<Driver<'static>>, Error> {
    let driver = object.read("template_driver", Entry::owned)?;
    Ok(driver.map(|name| Driver { name: name.into(), ..Driver::default() }))
}

/// The content, from a file, from a variable, or as it stands there.
fn data(stack: &Stack, object: &Entry) -> Result<Bytes, Error> {
    let sources = [object.get("file"), object.get("environment"), object.get("content")];
    match sources {
        [Some(file), None, None] => read(&file),
        [None, Some(variable), None] => {
            let name = variable.text()?;
            let value = stack.variables.get(name);
            let missing = || variable.refuse(format_args!("the variable {name} has no value"));
            Ok(Bytes::copy_from_slice(value.ok_or_else(missing)?.as_bytes()))
        }
        [None, None, Some(content)] => Ok(Bytes::copy_from_slice(content.text()?.as_bytes())),
        _ => Err(object.refuse("write one of 'file', 'environment', 'content' and 'external'")),
    }
}

fn read(file: &Entry) -> Result<Bytes, Error> {
    let path = file.text()?;
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| file.refuse(format_args!("{path}: {error}")))?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(file.refuse(format_args!("{path} is larger than {BYTES_MAX} bytes")));
    }
    Ok(bytes.into())
}
