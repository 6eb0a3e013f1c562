//! The single fields that Compose reads differently from a swarm.

use std::collections::HashSet;

use skep_objects::{https::proxy::BRIDGE_LABEL, labels::HTTPS_PASSWORD, task::holder};

use super::{draft::Draft, edit, report::Report};
use crate::{
    Error,
    forms::{Entry, command, template},
    tree::{Map, Node, Value},
};

/// The labels of Skep that belong on a container. The second scripts a simulated one.
const CONTAINER_LABELS: [&str; 3] = [BRIDGE_LABEL, "skep.sim", holder::LABEL];
/// The kernel's default for `cpu_period`, in microseconds.
const CPU_PERIOD: f64 = 100_000.0;

/// Changes `node`, which is a copy of `service`.
pub fn rewrite(service: &Entry, node: &mut Node, report: &mut Report) -> Result<(), Error> {
    split_commands(service, node, report)?;
    if let Some(steps) = service.get("pre_start").and_then(|steps| steps.items().ok())
        && let Some(Node { value: Value::List(nodes), .. }) = edit::get_mut(node, &["pre_start"])
    {
        for (step, node) in steps.zip(nodes) {
            split_commands(&step, node, report)?;
        }
    }
    if let Some(quota) = service.get("cpu_quota").filter(|_| service.get("cpus").is_none()) {
        let period =
            service.read("cpu_period", Entry::number::<f64>)?.filter(|period| *period > 0.0);
        let cpus = quota.number::<f64>()? / period.unwrap_or(CPU_PERIOD);
        if cpus > 0.0 {
            edit::set(node, &["cpus"], edit::text(&quota, format!("{cpus:.3}")));
            report.change(&quota, format!("becomes a limit of {cpus:.3} CPUs"));
        }
    }
    match (service.get("domainname"), service.read("hostname", Entry::text)?) {
        (Some(domain), Some(host)) if !domain.text()?.is_empty() => {
            let name = format!("{host}.{}", domain.text()?);
            report.change(&domain, format!("the host name becomes {name}"));
            edit::set(node, &["hostname"], edit::text(&domain, name));
        }
        (Some(domain), _) => report.change(&domain, "has no effect without 'hostname'"),
        (None, _) => {}
    }
    move_labels(service, node, report)
}

fn split_commands(owner: &Entry, node: &mut Node, report: &mut Report) -> Result<(), Error> {
    for field in ["command", "entrypoint"] {
        let Some(entry) = owner.get(field) else { continue };
        let Some(line) = entry.node.as_text() else { continue };
        let command = command::split(line).map_err(|cause| entry.refuse(cause))?;
        if let Some(operator) = command.cut_at {
            let what = format!("it ends before '{operator}', as under Compose");
            report.warn_unless_adopted(&entry, what, "to use a shell, write sh -c '…'");
        }
        let words = command.words.into_iter().map(|word| edit::text(&entry, word));
        edit::set(node, &[field], edit::list(&entry, words));
    }
    Ok(())
}

/// Moves Skep's labels from the container to the service, where `deploy.labels` win.
fn move_labels(service: &Entry, node: &mut Node, report: &mut Report) -> Result<(), Error> {
    let Some(labels) = service.get("labels") else { return Ok(()) };
    let (mut moved, kept): (Map, Map) = as_map(&labels)?.into_iter().partition(|(name, _)| {
        name.starts_with("skep.") && !CONTAINER_LABELS.contains(&name.as_str())
    });
    if moved.is_empty() {
        return Ok(());
    }
    let names = Vec::from_iter(moved.keys().map(String::as_str)).join(", ");
    report.change(&labels, format!("the service gets {names}"));
    if let Some(given) = service.get("deploy").and_then(|deploy| deploy.get("labels")) {
        moved.extend(as_map(&given)?);
    }
    let mapping = |map| Node::new(labels.location().clone(), Value::Map(map));
    edit::set(node, &["labels"], mapping(kept));
    edit::set(node, &["deploy", "labels"], mapping(moved));
    Ok(())
}

/// Adds a label to those under `deploy` of a copy of a service, which may be a list.
pub fn set_service_label(node: &mut Node, name: &str, value: Node) -> Result<(), Error> {
    let given = Entry::root(node).get("deploy").and_then(|deploy| deploy.get("labels"));
    let mut labels = given.as_ref().map(as_map).transpose()?.unwrap_or_default();
    let location = value.location.clone();
    labels.insert(name.to_owned(), value);
    edit::set(node, &["deploy", "labels"], Node::new(location, Value::Map(labels)));
    Ok(())
}

/// Labels in either form, each with its own line.
fn as_map(labels: &Entry) -> Result<Map, Error> {
    if let Some(map) = labels.node.as_map() {
        return Ok(map.clone());
    }
    let pair = |item: Entry| {
        let text = item.text()?;
        let (name, value) = text.split_once('=').unwrap_or((text, ""));
        Ok((name.to_owned(), edit::text(&item, value)))
    };
    labels.items()?.map(pair).collect()
}

/// Compose does not read the secrets and configs that no active service uses, so their files may be
/// missing.
pub fn remove_unused_payloads(services: &[(&str, Entry)], tree: &mut Node) {
    let mut used = HashSet::new();
    for (_, service) in services {
        for references in ["secrets", "configs"].iter().filter_map(|field| service.get(field)) {
            for item in references.items().into_iter().flatten() {
                used.extend(
                    item.node.get("source").unwrap_or(item.node).as_text().map(String::from),
                );
            }
        }
        let credentials = service.node.get("credential_spec").and_then(|spec| spec.get("config"));
        used.extend(credentials.and_then(Node::as_text).map(String::from));
        let owners = [Some(service.clone()), service.get("deploy")].into_iter().flatten();
        for mut labels in owners.filter_map(|owner| owner.get("labels")?.labels().ok()) {
            // The label may have the name of the stack before the key.
            let Some(name) = labels.remove(HTTPS_PASSWORD) else { continue };
            used.extend(name.match_indices('_').map(|(at, _)| name[at + 1..].to_owned()));
            used.insert(name);
        }
    }
    for section in ["secrets", "configs"] {
        if let Some(declared) = edit::get_mut(tree, &[section]).and_then(Node::as_map_mut) {
            declared.retain(|key, _| used.contains(key));
        }
    }
}

/// Applies the changes that a stack file cannot express: escaped templates in variables, and an
/// empty entrypoint.
pub fn finish(draft: &mut Draft) {
    for variable in &mut draft.container.env {
        *variable = template::escaped(variable);
    }
    // A spec cannot tell an empty entrypoint from none. Engines take one empty word for it.
    if draft.entry.get("entrypoint").is_some() && draft.container.command.is_empty() {
        draft.container.command = vec![String::new()];
    }
}
