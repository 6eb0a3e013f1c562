//! When a container is restarted, and which services run only once.

use std::collections::{BTreeSet, HashMap, HashSet};

use skep_objects::{
    https::router_labels,
    labels::{HTTPS, RUNS_ONCE},
    service::is_job_spec,
};

use super::{Context, draft::Draft, edit, report::Report};
use crate::{Error, forms::Entry, tree::Node};

const CONDITION: [&str; 3] = ["deploy", "restart_policy", "condition"];

/// Returns the services that another one depends on with `service_completed_successfully`.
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
        (None | Some(""), _) => "on-failure",
        _ => return Ok(()),
    };
    edit::set(node, &CONDITION, edit::text(restart.as_ref().unwrap_or(service), condition));
    Ok(())
}

/// Marks the services without a restart policy that do not look like servers. The leader does not
/// start such a one again after its own exit, so that a failing import writes only once. `written`
/// has the services as they were before [`rewrite`].
pub fn mark_one_shots(
    written: &[(&str, Entry)],
    needed: &BTreeSet<String>,
    drafts: &mut [Draft],
    context: &Context,
    report: &mut Report,
) {
    let written: HashMap<&str, &Entry> = written.iter().map(|(key, entry)| (*key, entry)).collect();

    for draft in drafts {
        let Some(written) = written.get(draft.key) else { continue };
        if is_job_spec(&draft.spec) || has_policy(written) {
            continue;
        }
        if needed.contains(draft.key) || is_server(written, draft, context) {
            report.change(
                &draft.entry,
                "is restarted, unless it exits with code 0 and has passed no health check",
            );
        } else {
            report.change(&draft.entry, "is not restarted after its own exit, as under Compose");
            draft.labels().insert(RUNS_ONCE.into(), "true".into());
        }
    }
}

fn has_policy(service: &Entry) -> bool {
    let restart = service.node.get("restart").and_then(Node::as_text);
    restart.is_some_and(|text| !text.is_empty())
        || service.get("deploy").is_some_and(|deploy| deploy.get("restart_policy").is_some())
}

/// Whether a service has a port, a site or a health check.
fn is_server(written: &Entry, draft: &Draft, context: &Context) -> bool {
    let check = draft.container.healthcheck.as_ref();
    let has_check = match check.and_then(|check| check.test.first()) {
        Some(kind) => kind != "NONE",
        // A start period stands for the check of the image.
        None => check.is_some() || context.image_checks.get(draft.name()) == Some(&true),
    };
    let has_router = draft.container.labels.keys().any(|key| key.starts_with("traefik."))
        || router_labels(&draft.spec).next().is_some();
    has_check
        || has_router
        || draft.label(HTTPS).is_some()
        || ["ports", "expose"].iter().any(|field| written.get(field).is_some())
}
