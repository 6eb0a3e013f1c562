//! Health checks.

use skep_docker_json::HealthConfig;

use crate::{Error, forms::Entry, tree::Value};

/// Runs a test in the shell of the image.
const SHELL: &str = "CMD-SHELL";
/// Disables the health check of the image.
const NONE: &str = "NONE";

pub fn check(health: &Entry) -> Result<HealthConfig<'static>, Error> {
    let test = health.read("test", |test| match test.node.value {
        Value::Text(_) => Ok(vec![SHELL.to_owned(), test.owned()?]),
        _ => test.texts(),
    })?;
    if health.read_or_default("disable", Entry::boolean)? {
        return Ok(HealthConfig { test: vec![NONE.to_owned()].into(), ..Default::default() });
    }
    let duration = |key: &str| health.read_or_default(key, Entry::duration);
    Ok(HealthConfig {
        test: test.unwrap_or_default().into(),
        interval: duration("interval")?,
        timeout: duration("timeout")?,
        start_period: duration("start_period")?,
        start_interval: duration("start_interval")?,
        retries: health.read_or_default("retries", Entry::number)?,
    })
}
