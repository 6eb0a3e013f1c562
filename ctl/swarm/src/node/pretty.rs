//! The text output of `node inspect`, under Docker's headings.

use std::collections::BTreeMap;

use skep_ctl_base::page::Page;
use skep_docker_json::words::{self, capitalized};
use skep_input::quantities::{cpus_text, memory_text};
use skep_proto::swarmkit::{Node, PluginDescription};

/// Formats the node, without its certificates. `waits` says why it waits for an address, and
/// `drain` what is left while it is drained; both may be empty.
pub fn lines(node: &Node, waits: &str, drain: &str) -> Vec<String> {
    let description = node.description.clone().unwrap_or_default();
    let status = node.status.clone().unwrap_or_default();
    let annotations = node.spec.clone().and_then(|spec| spec.annotations).unwrap_or_default();

    let mut page = Page::default();
    page.value(0, "ID", &node.id);
    page.pairs("Labels", &annotations.labels);
    page.value(0, "Hostname", description.hostname);
    let joined = node.meta.as_ref().and_then(|meta| meta.created_at);
    page.value(0, "Joined at", joined.map(|at| at.to_string()).unwrap_or_default());

    page.heading(0, "Status");
    page.value(1, "State", capitalized(words::node_state(node)));
    page.value(1, "Message", status.message);
    page.value(1, "Waits", waits);
    page.value(1, "Availability", capitalized(words::availability(node)));
    page.value(1, "Drain", drain);
    page.value(1, "Address", status.addr);
    if let Some(manager) = &node.manager_status {
        page.heading(0, "Manager Status");
        page.value(1, "Address", &manager.addr);
        page.value(1, "Raft Status", capitalized(words::reachability(node)));
        page.value(1, "Leader", if manager.leader { "Yes" } else { "No" });
    }

    let platform = description.platform.unwrap_or_default();
    page.heading(0, "Platform");
    page.value(1, "Operating System", platform.os);
    page.value(1, "Architecture", platform.architecture);

    let resources = description.resources.unwrap_or_default();
    page.heading(0, "Resources");
    page.value(1, "CPUs", cpus_text(resources.nano_cpus));
    page.value(1, "Memory", memory_text(resources.memory_bytes));

    let engine = description.engine.unwrap_or_default();
    plugins(&mut page, engine.plugins);
    page.value(0, "Engine Version", engine.engine_version);
    page.pairs("Engine Labels", &engine.labels);
    page.into_lines()
}

fn plugins(page: &mut Page, plugins: Vec<PluginDescription>) {
    let mut by_kind: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for plugin in plugins {
        by_kind.entry(plugin.r#type).or_default().push(plugin.name);
    }
    if !by_kind.is_empty() {
        page.heading(0, "Plugins");
    }
    for (kind, names) in by_kind {
        page.value(1, &kind, names.join(", "));
    }
}
