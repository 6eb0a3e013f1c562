//! The further names by which Compose lets services reach each other.

use std::collections::HashMap;

use super::{Context, draft::Draft, report::Report};
use crate::{Error, forms::Entry};

/// Adds the names of `container_name`, `hostname` and `links`, and those of adopted containers.
/// Records each `container_name`, by which Docker's clients find the task.
pub fn add(
    drafts: &mut [Draft],
    external: &[String],
    context: &Context,
    report: &mut Report,
) -> Result<(), Error> {
    for draft in drafts.iter_mut() {
        let written = draft.entry.read_or_default("container_name", Entry::owned)?;
        report.record.container_names.insert(draft.name().to_owned(), written);
        if let Some(entry) = draft.entry.get("container_name")
            && add_alias(draft, entry.text()?, |_| true)
        {
            report.change(&entry, format!("other services reach it as {}", entry.text()?));
        }
        for name in context.adopted_containers(draft.name()) {
            add_alias(draft, name, |_| true);
        }
        let name = draft.container.hostname.clone();
        // On a shared network, a public name would take the lookups of other stacks.
        let is_allowed = |network: &String| !name.contains('.') || !external.contains(network);
        if let Some(entry) = draft.entry.get("hostname").filter(|_| !name.contains("{{"))
            && add_alias(draft, &name, is_allowed)
        {
            report.change(&entry, format!("other services reach it as {name}"));
        }
    }
    add_links(drafts, report)
}

fn add_links(drafts: &mut [Draft], report: &mut Report) -> Result<(), Error> {
    let indexes: HashMap<&str, usize> =
        drafts.iter().enumerate().map(|(index, draft)| (draft.key, index)).collect();
    let mut owners = indexes.clone();
    for index in 0..drafts.len() {
        let Some(links) = drafts[index].entry.get("links") else { continue };
        let networks = drafts[index].task.networks.iter();
        let networks = Vec::from_iter(networks.map(|network| network.target.clone()));
        for link in links.items()? {
            let text = link.text()?;
            let (key, alias) = text.split_once(':').unwrap_or((text, text));
            let Some(&linked) = indexes.get(key) else {
                report.refuse(&link, format_args!("there is no active service '{key}'"));
                continue;
            };
            let name = drafts[linked].name().to_owned();
            drafts[index].start_after(&name);
            // A link is for one container, but an alias for all on the network.
            if *owners.entry(alias).or_insert(linked) == linked {
                add_alias(&mut drafts[linked], alias, |network| networks.contains(network));
                report.change(&link, format!("it starts after {key}, and reaches it as {alias}"));
            } else {
                let why = format!("'{alias}' is also the name of another service");
                report.lose(&link, "links", &why, &format!("reach it as {key}"));
            }
        }
    }
    Ok(())
}

/// Returns whether the name is new on any network.
fn add_alias(draft: &mut Draft, name: &str, is_wanted: impl Fn(&String) -> bool) -> bool {
    let mut is_new = false;
    // The key of the service is an alias on each network that can have any.
    for network in draft.task.networks.iter_mut().filter(|network| !network.aliases.is_empty()) {
        let is_known = name.is_empty() || network.aliases.iter().any(|alias| alias == name);
        if !is_known && is_wanted(&network.target) {
            network.aliases.push(name.to_owned());
            is_new = true;
        }
    }
    is_new
}
