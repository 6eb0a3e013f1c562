//! Finds the fields and values that need a warning.

use super::{Field, Support, tree::FieldTree};
use crate::{
    Note,
    forms::{Entry, port, security, tmpfs},
    tree::{Node, Text, Value, canonical},
};

/// Collects a note for everything in a merged file that has no effect, or an unexpected one.
pub fn notes(tree: &Node) -> Vec<Note> {
    let mut notes = Vec::new();
    for Unsupported { entry, why, instead, .. } in unsupported(tree) {
        notes.push(Note::new(entry.location(), &entry.path, why, instead));
    }
    for service in services(tree) {
        add_restart(&service, &mut notes);
        add_addresses(&service, &mut notes);
        add_security(&service, &mut notes);
        add_tmpfs(&service, &mut notes);
    }
    notes.extend(number_notes(tree));
    notes
}

/// Collects a note for each unquoted number or date whose spelling changes when it is parsed.
pub fn number_notes(tree: &Node) -> Vec<Note> {
    let mut notes = Vec::new();
    for service in services(tree) {
        for field in ["environment", "labels"] {
            add_numbers(&service, field, &mut notes);
        }
    }
    notes
}

fn services(tree: &Node) -> impl Iterator<Item = Entry<'_>> {
    let services = Entry::root(tree).get("services").and_then(|services| services.entries().ok());
    services.into_iter().flatten().map(|(_, service)| service)
}

/// The value of a field that swarm mode does not have.
pub(crate) struct Unsupported<'t> {
    pub entry: Entry<'t>,
    pub field: &'static Field,
    pub why: &'static str,
    pub instead: &'static str,
}

/// All such values of a merged file, except empty and false ones.
pub(crate) fn unsupported(tree: &Node) -> Vec<Unsupported<'_>> {
    let mut found = Vec::new();
    add(Entry::root(tree), FieldTree::all(), &mut found);
    found
}

fn add<'t>(entry: Entry<'t>, known: &FieldTree, found: &mut Vec<Unsupported<'t>>) {
    if let Some(field) = known.field
        && let Support::Impossible { why, instead } = field.support
    {
        if !is_unset(entry.node) {
            found.push(Unsupported { entry, field, why, instead });
        }
        return;
    }
    if let Ok(items) = entry.items() {
        items.for_each(|item| add(item, known, found));
    } else if let Ok(entries) = entry.entries() {
        for (name, value) in entries {
            if let Some(known) = known.get(name) {
                add(value, known, found);
            }
        }
    }
}

/// Whether a value is empty or false.
fn is_unset(node: &Node) -> bool {
    match &node.value {
        Value::Null => true,
        Value::Text(text) => matches!(text.text.as_str(), "" | "false" | "no" | "off"),
        Value::List(items) => items.is_empty(),
        Value::Map(fields) => fields.is_empty(),
    }
}

fn add_restart(service: &Entry, notes: &mut Vec<Note>) {
    let policy = service.get("deploy").and_then(|deploy| deploy.get("restart_policy"));
    if let (Some(restart), None) = (service.get("restart"), policy)
        && matches!(restart.node.as_text(), Some("no" | "false"))
    {
        let reason = "a swarm restarts tasks that exit";
        let instead = "write deploy.restart_policy.condition: none, or a job with deploy.mode: replicated-job";
        notes.push(Note::new(restart.location(), &restart.path, reason, instead));
    }
}

fn add_addresses(service: &Entry, notes: &mut Vec<Note>) {
    let ports = service.get("ports");
    for port in ports.iter().filter_map(|ports| ports.items().ok()).flatten() {
        let address = port.node.as_text().and_then(|text| port::short(text).ok()?.address);
        if let Some(address) = address.filter(|address| !address.is_unspecified()) {
            let reason =
                format!("the port is open on all addresses of a node, not only on {address}");
            let instead = "limit it with a firewall";
            notes.push(Note::new(port.location(), &port.path, reason, instead));
        }
    }
}

fn add_security(service: &Entry, notes: &mut Vec<Note>) {
    let options = service.get("security_opt");
    for option in options.iter().filter_map(|options| options.items().ok()).flatten() {
        if let Some(text) = option.node.as_text()
            && security::option(text).is_none()
        {
            let reason = format!("'{text}' is not supported in swarm mode");
            notes.push(Note::new(option.location(), &option.path, reason, ""));
        }
    }
}

fn add_tmpfs(service: &Entry, notes: &mut Vec<Note>) {
    let Some(mounts) = service.get("tmpfs") else { return };
    for text in mounts.texts().unwrap_or_default() {
        let Ok(mount) = tmpfs::parse(&text) else { continue };
        if !mount.unsupported.is_empty() {
            let options = mount.unsupported.join(",");
            let reason = format!(
                "'{options}' is not supported in swarm mode, so {} is mounted without it",
                mount.target
            );
            let instead = "use only size in bytes, mode, ro, exec and noexec";
            notes.push(Note::new(mounts.location(), &mounts.path, reason, instead));
        }
    }
}

fn add_numbers(service: &Entry, field: &str, notes: &mut Vec<Note>) {
    let values = service.get(field);
    let values = values.as_ref().and_then(|values| values.entries().ok());
    for (_, value) in values.into_iter().flatten() {
        let Value::Text(Text { text, plain: true }) = &value.node.value else { continue };
        let printed = canonical(text);
        if !printed.eq_ignore_ascii_case(text) {
            let reason = format!("{text} is not a string in YAML, so the value becomes {printed}");
            let instead = format!("write \"{text}\" in quotes");
            notes.push(Note::new(value.location(), &value.path, reason, instead));
        }
    }
}
