//! When a container is restarted, and which services run only once.

use std::collections::HashSet;

use super::{edit, report::Report};
use crate::{Error, forms::Entry, tree::Node};

const CONDITION: [&str; 3] = ["deploy", "restart_policy", "condition"];

/// The services whose completion another one waits for.
pub fn awaited<'t>(services: &[(&str, Entry<'t>)]) -> HashSet<&'t str> {
    let lists =
        services.iter().filter_map(|(_, service)| service.get("depends_on")?.entries().ok());
    let is_awaited = |dependency: &Entry| {
        let condition = dependency.node.get("condition").and_then(Node::as_text);
        condition == Some("service_completed_successfully")
    };
    lists.flatten().filter(|(_, dependency)| is_awaited(dependency)).map(|(key, _)| key).collect()
}

/// Changes `node`, which is a copy of `service`.
pub fn rewrite(
    service: &Entry,
    is_awaited: bool,
    node: &mut Node,
    report: &mut Report,
) -> Result<(), Error> {
    let deploy = service.get("deploy");
    let section = |name: &str| deploy.as_ref().and_then(|deploy| deploy.get(name));
    let mode = section("mode").and_then(|mode| mode.node.as_text());
    let becomes_job = is_awaited && matches!(mode, None | Some("replicated"));
    if becomes_job {
        report.change(service, "becomes a job, because another service waits for its completion");
        edit::set(node, &["deploy", "mode"], edit::text(service, "replicated-job"));
        edit::remove(node, &["deploy", "update_config"]);
        edit::remove(node, &["deploy", "rollback_config"]);
        // The check of the image is for its server, and would end a job that takes a while.
        edit::remove(node, &["healthcheck"]);
        edit::set(node, &["healthcheck", "disable"], edit::text(service, "true"));
    }
    if let Some(policy) = section("restart_policy") {
        // Compose also takes the words of `restart` here.
        if let Some(condition) = policy.get("condition") {
            match condition.text()? {
                "always" | "unless-stopped" => {
                    edit::set(node, &CONDITION, edit::text(&condition, "any"));
                }
                "no" => edit::set(node, &CONDITION, edit::text(&condition, "none")),
                _ => {}
            }
        }
        return Ok(());
    }
    let restart = service.get("restart");
    let condition = match (restart.as_ref().map(Entry::text).transpose()?, &restart) {
        (Some("no" | "false"), Some(restart)) => {
            report.change(restart, "a task that has ended is not restarted");
            "none"
        }
        (None | Some("" | "always" | "unless-stopped"), _) if becomes_job => "none",
        // Compose would not restart it, but a cluster has to after the loss of a node.
        (None | Some(""), _) => {
            report.change(service, "is restarted unless it exits with code 0");
            "on-failure"
        }
        _ => return Ok(()),
    };
    edit::set(node, &CONDITION, edit::text(restart.as_ref().unwrap_or(service), condition));
    Ok(())
}
