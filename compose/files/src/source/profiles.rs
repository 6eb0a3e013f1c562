//! Profiles, which enable optional services.

use std::collections::{BTreeSet, HashSet};

use super::Selection;
use crate::{
    Error,
    forms::Entry,
    tree::{Map, Node, Value},
};

/// The profile name that activates all profiles.
const ALL: &str = "*";

/// The result of applying the active profiles to a project.
pub struct Applied {
    /// The active profiles that no service has.
    pub unused: Vec<String>,
    /// The services that were removed.
    pub inactive: Vec<String>,
    /// The definitions of those that only the selection has removed.
    pub unselected: Map,
    /// The services that others need, also those others that were removed.
    pub needed: BTreeSet<String>,
}

/// Removes the services whose profiles are not active, and checks that nothing depends on them. A
/// selection takes the place of the profiles.
pub fn apply(tree: &mut Node, active: &[String], selection: &Selection) -> Result<Applied, Error> {
    let selected = selection.keys(tree)?;
    let mut unused: Vec<String> =
        active.iter().filter(|name| !name.is_empty() && *name != ALL).cloned().collect();
    let mut inactive = HashSet::new();
    let (mut needed, mut unselected) = (BTreeSet::new(), Map::new());
    let root = Entry::root(tree);
    if let Some(services) = root.get("services") {
        needed = super::selection::needed_by_any(&services)?;
        for (name, service) in services.entries()? {
            let profiles = service.read_or_default("profiles", Entry::texts)?;
            unused.retain(|name| !profiles.contains(name));
            let is_active = |profile: &String| active.iter().any(|a| a == ALL || a == profile);
            let has_profile = profiles.is_empty() || profiles.iter().any(is_active);
            let is_included = selected.as_ref().map_or(has_profile, |keys| keys.contains(name));
            if !is_included || selection.held.iter().any(|held| held == name) {
                inactive.insert(name.to_owned());
                unselected.extend(has_profile.then(|| (name.to_owned(), service.node.clone())));
            }
        }

        // Services may depend on those that the selection leaves out.
        let mut without_profile = inactive.clone();
        without_profile.retain(|name| selected.is_none() && !unselected.contains_key(name));
        for (name, service) in services.entries()? {
            if !inactive.contains(name) {
                check_dependencies(&service, &services, &without_profile)?;
            }
        }
    }
    if let Some(Node { value: Value::Map(services), .. }) =
        tree.as_map_mut().and_then(|tree| tree.get_mut("services"))
    {
        services.retain(|name, _| !inactive.contains(name));
    }
    Ok(Applied { unused, inactive: Vec::from_iter(inactive), unselected, needed })
}

fn check_dependencies(
    service: &Entry,
    services: &Entry,
    inactive: &HashSet<String>,
) -> Result<(), Error> {
    let Some(dependencies) = service.get("depends_on") else { return Ok(()) };
    let names: Vec<(String, Entry)> = match dependencies.node.value {
        Value::Map(_) => {
            dependencies.entries()?.map(|(name, entry)| (name.to_owned(), entry)).collect()
        }
        _ => {
            let items = dependencies.items()?;
            items.map(|item| Ok((item.owned()?, item))).collect::<Result<_, Error>>()?
        }
    };

    for (name, entry) in names {
        if !entry.read("required", Entry::boolean)?.unwrap_or(true) {
            continue;
        }
        if services.node.get(&name).is_none() {
            return Err(entry.refuse(format_args!("there is no service '{name}'")));
        }
        if inactive.contains(&name) {
            let cause = format!(
                "the profile of '{name}' is not active: activate it, or write 'required: false'"
            );
            return Err(entry.refuse(cause));
        }
    }
    Ok(())
}
