//! Finds the values that a swarm cannot follow.

use super::report::Report;
use crate::{
    fields::{UnderUp, Unsupported, unsupported},
    forms::{Entry, security, tmpfs},
    tree::Node,
};

pub fn check(tree: &Node, report: &mut Report) {
    for Unsupported { entry, field, why, instead } in unsupported(tree) {
        match field.under_up() {
            UnderUp::Loss => report.lose(&entry, field.name(), why, instead),
            UnderUp::Harmless => report.change(&entry, format!("has no effect: {why}")),
            UnderUp::Unchanged | UnderUp::Translated(_) => {}
        }
    }
    let services = Entry::root(tree).get("services").and_then(|services| services.entries().ok());
    for (_, service) in services.into_iter().flatten() {
        check_security(&service, report);
        check_tmpfs(&service, report);
    }
}

fn check_security(service: &Entry, report: &mut Report) {
    let options = service.get("security_opt").and_then(|options| options.items().ok());
    for option in options.into_iter().flatten() {
        let Some(text) = option.node.as_text() else { continue };
        let is_default = text.split_once(['=', ':']) == Some(("apparmor", "docker-default"));
        if security::option(text).is_none() && !is_default {
            let why = format!("'{text}' is not supported in swarm mode");
            report.lose(&option, "security_opt", &why, "");
        }
    }
}

fn check_tmpfs(service: &Entry, report: &mut Report) {
    let Some(mounts) = service.get("tmpfs") else { return };
    for text in mounts.texts().unwrap_or_default() {
        let Ok(mount) = tmpfs::parse(&text) else { continue };
        if mount.unsupported.is_empty() {
            continue;
        }
        let (options, target) = (mount.unsupported.join(","), mount.target);
        let why = format!("'{options}' is not supported in swarm mode");
        let has_owner = ["uid=", "gid="].iter().any(|option| options.contains(option));
        // Without a mode, everybody can write to a tmpfs, so its owner does not matter.
        if has_owner && mount.mode != 0 && mount.mode & 0o002 == 0 {
            report.lose(
                &mounts,
                "tmpfs",
                &format!("{why}, so root would own {target}"),
                "write mode=1777",
            );
        } else {
            report.change(&mounts, format!("{target} is mounted without an option: {why}"));
        }
    }
}
