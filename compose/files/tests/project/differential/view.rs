//! Converts the results of Skep and Compose to one form that can be compared.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use skep_compose::{Source, load};
use skep_proto::swarmkit::{port_config::Protocol, secret_reference::Target, service_spec::Mode};

use super::case::SavedCase;
use crate::container;

pub fn of_skep(case: &SavedCase) -> Result<Value, skep_compose::Error> {
    let source = Source { files: vec![case.file.clone()], ..Source::default() };
    let project = load(&source)?;
    let objects = project.objects("test")?;
    let Some(service) = objects.services.first() else { return Ok(Value::Null) };

    let spec = &service.spec;
    let (task, mut container) = (spec.task.as_ref().unwrap(), container(spec));
    container.labels.remove("com.docker.stack.namespace");
    let limits = task.resources.as_ref().and_then(|resources| resources.limits.as_ref());
    let ports = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    let modes = container.secrets.iter().map(|secret| {
        let Target::File(file) = secret.target.as_ref().unwrap();
        file.mode
    });
    let reasons: String = project.notes().iter().map(|note| format!("{} ", note.reason)).collect();
    let grace =
        container.stop_grace_period.map(|time| std::time::Duration::try_from(time).unwrap());

    Ok(without_defaults(json!({
        "env": container.env,
        "labels": container.labels,
        "command": container.args,
        "hostname": container.hostname,
        "tty": container.tty,
        "hosts": BTreeSet::from_iter(&container.hosts),
        "grace": grace.map(skep_input::duration::duration_text),
        "modes": Vec::from_iter(modes),
        "mounts": Vec::from_iter(container.mounts.iter().map(|mount| json!([mount.source, mount.target, mount.readonly]))),
        "ports": Vec::from_iter(ports.map(|port| json!([port.published_port, port.target_port, port.protocol() == Protocol::Udp]))),
        "logging": task.log_driver.as_ref().map(|driver| &driver.options),
        "memory": limits.map(|limits| limits.memory_bytes),
        "millicpus": limits.map(|limits| limits.nano_cpus / 1_000_000),
        "replicas": match &spec.mode {
            Some(Mode::Replicated(mode)) => mode.replicas,
            other => panic!("{other:?}"),
        },
        "unset": unset_variables(case, &reasons),
    })))
}

/// `project` is the output of Compose, and `log` its standard error.
pub fn of_compose(case: &SavedCase, project: &Value, log: &str) -> Value {
    let service = &project["services"][&case.id];
    let items = |field: &str| service[field].as_array().into_iter().flatten();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let number =
        |value: &Value| value.as_u64().or_else(|| value.as_str()?.parse().ok()).unwrap_or(0);
    // Skep deliberately ignores a variable without a name.
    let env = service["environment"]
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(name, _)| !name.is_empty());
    let env = env.map(|(name, value)| {
        value.as_str().map_or(name.clone(), |value| format!("{name}={value}"))
    });
    let host = |host: &Value| {
        text(host).split_once('=').map(|(host, address)| format!("{address} {host}"))
    };
    let mode = |secret: &Value| {
        secret["mode"].as_str().map_or(0o444, |mode| u32::from_str_radix(mode, 8).unwrap())
    };
    let mount = |mount: &Value| {
        json!([text(&mount["source"]), mount["target"], mount["read_only"] == true])
    };
    let port = |port: &Value| {
        json!([number(&port["published"]), port["target"], port["protocol"] == "udp"])
    };
    let warnings: String =
        log.lines().filter(|line| line.contains("variable is not set")).collect();
    without_defaults(json!({
        "env": BTreeSet::from_iter(env),
        "labels": service["labels"],
        "command": service["command"],
        "hostname": service["hostname"],
        "tty": service["tty"],
        "hosts": BTreeSet::from_iter(items("extra_hosts").map(host)),
        "grace": service["stop_grace_period"],
        "modes": Vec::from_iter(items("secrets").map(mode)),
        "mounts": Vec::from_iter(items("volumes").map(mount)),
        "ports": Vec::from_iter(items("ports").map(port)),
        "logging": service["logging"]["options"],
        "memory": number(&service["mem_limit"]),
        "millicpus": service["cpus"].as_f64().map(|cpus| (cpus * 1000.0).round() as u64),
        "replicas": service["deploy"]["replicas"].as_u64().unwrap_or(1),
        "unset": unset_variables(case, &warnings),
    }))
}

/// The variables of a case that warnings name.
fn unset_variables<'w>(case: &SavedCase, warnings: &'w str) -> BTreeSet<&'w str> {
    let words = warnings.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with(&case.id)).collect()
}

/// Removes empty values, which Compose omits.
fn without_defaults(view: Value) -> Value {
    let defaults = [json!(null), json!(false), json!(0), json!(""), json!([]), json!({})];
    let fields = view.as_object().unwrap().iter().filter(|(_, value)| !defaults.contains(value));
    json!(BTreeMap::from_iter(fields))
}
