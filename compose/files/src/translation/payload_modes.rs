//! Compose mounts the file of a secret or config itself, so the container sees its owner and mode.

use std::{fs, os::unix::fs::MetadataExt as _};

use skep_proto::swarmkit::{ContainerSpec, FileTarget, config_reference, secret_reference};

use super::{Context, binds::access_in_container, draft::Draft, report::Report};
use crate::{forms::Entry, objects::Stack};

/// Gives the secrets and configs from files their owner and mode, unless the service names them.
pub fn keep(stack: &Stack, draft: &mut Draft, context: &Context, report: &mut Report) {
    let mut running = context.container(draft.name()).cloned().unwrap_or_default();
    for section in ["secrets", "configs"] {
        let references = draft.entry.get(section).and_then(|all| all.items().ok());
        for reference in references.into_iter().flatten() {
            let Some((name, path)) = plain_file(stack, section, &reference) else { continue };
            let Some(target) = find(&mut draft.container, section, name) else { continue };
            let before = find(&mut running, section, name).cloned();
            let found = stack.file_system.is_local().then(|| fs::metadata(path).ok()).flatten();
            let Some(found) = found else {
                // An edit has no such file.
                *target = before.unwrap_or(target.clone());
                continue;
            };
            let wanted = access_in_container(name.into(), found.uid(), found.gid(), found.mode());
            if wanted == *target {
                continue;
            }
            let access = format!("the owner {} and the mode 0{:o}", wanted.uid, wanted.mode);
            // The service may rely on being able to read it.
            if before.as_ref() == Some(target) {
                let what = format!("{name} stays readable for all, although its file has {access}");
                report.note(&reference, what, "to change that, write uid, gid and mode here");
            } else {
                report.change(&reference, format!("{name} gets {access} of its file"));
                *target = wanted;
            }
        }
    }
}

/// Returns the target and the source file of a secret or config reference, unless it sets an owner
/// or a mode.
fn plain_file<'t>(
    stack: &'t Stack,
    section: &str,
    reference: &Entry<'t>,
) -> Option<(&'t str, &'t str)> {
    if ["uid", "gid", "mode"].iter().any(|field| reference.get(field).is_some()) {
        return None;
    }
    let field = |name| reference.node.get(name).and_then(|node| node.as_text());
    let key = reference.node.as_text().or(field("source"))?;
    let path = stack.root.node.get(section)?.get(key)?.get("file")?.as_text()?;
    Some((field("target").filter(|target| !target.is_empty()).unwrap_or(key), path))
}

fn find<'c>(
    container: &'c mut ContainerSpec,
    section: &str,
    name: &str,
) -> Option<&'c mut FileTarget> {
    if section == "secrets" {
        let targets = container.secrets.iter_mut().filter_map(|secret| secret.target.as_mut());
        return targets
            .map(|secret_reference::Target::File(file)| file)
            .find(|file| file.name == name);
    }
    container.configs.iter_mut().find_map(|config| match &mut config.target {
        Some(config_reference::Target::File(file)) if file.name == name => Some(file),
        _ => None,
    })
}
