//! What receivers of notifications hear of: the findings, and changes that have failed.

use std::{cmp::Reverse, collections::BTreeMap};

use skep_diagnosis::{Finding, Id, Severity, finding::command};
use skep_notify::Check;
use skep_objects::{
    names,
    node::is_paired_daemon,
    update_phase::{UpdatePhase, last_error},
};
use skep_proto::{
    pairing::partner_id,
    skep::{Deployment, DeploymentState, NotificationItem as Item, service_health::Level},
    swarmkit::{Node, Service, Task},
};
use skep_store::{By, Tables};

use crate::{Facts, LISTED_MAX, findings, service_health};

/// A failed change is news for this long.
const FAILURE_SECONDS: i64 = 24 * 60 * 60;

/// These are reported as problems.
const URGENT_WARNINGS: [Id; 2] = [Id::JobFailed, Id::VolumeSplit];

/// Runs all checks. `None` without the stored objects.
pub fn for_notifications(facts: &Facts<'_>) -> Option<Check> {
    let (tables, mut check) = (facts.tables?, Check::default());
    let is_starting = |id: &String| {
        let service = tables.get_text::<Service>(id);
        service.is_some_and(|service| {
            service_health(tables, service, facts.now).level() != Level::Problem
        })
    };
    let mut counts = BTreeMap::<String, usize>::new();
    // Advice on a spec is printed when it is deployed, and a single manager is a choice.
    let is_advice =
        |id: &Id| *id == Id::ServiceSpec || *id == Id::QuorumMargin && facts.managers.len() == 1;
    let is_news =
        |finding: &Finding| finding.severity <= Severity::Warning && !is_advice(&finding.id);
    for finding in findings(facts).into_iter().filter(is_news) {
        *counts.entry(finding.id.to_string()).or_default() += 1;
        if finding.id == Id::ServiceReplicas && finding.object_ids().iter().all(is_starting) {
            check.expected.push(item(tables, finding));
        } else {
            check.items.push(item(tables, finding));
        }
    }
    counts.retain(|_, count| *count >= LISTED_MAX);
    check.truncated_kinds = counts.into_keys().collect();

    let deployments = skep_resources::list(tables, &[]).flatten().filter_map(failed_deployment);
    let rollbacks = tables.all::<Service>().filter_map(|service| rollback(tables, service));
    let since = skep_https::seconds(facts.now) - FAILURE_SECONDS;
    let mut failures =
        Vec::from_iter(deployments.chain(rollbacks).filter(|failure| failure.happened_at > since));
    failures.sort_by_key(|failure| Reverse(failure.happened_at));
    check.items.extend(failures.into_iter().take(LISTED_MAX));
    check.items.sort_by_key(|item| !item.is_problem);
    Some(check)
}

fn item(tables: &Tables, finding: Finding) -> Item {
    // A daemon and its engine are one machine.
    let machine = |id: &String| {
        let daemon = tables.get_text::<Node>(id).filter(|node| is_paired_daemon(node));
        daemon.and_then(|node| partner_id(node)).unwrap_or(id).to_owned()
    };
    let lines = finding.command_lines();
    let commands = lines[..lines.len().min(2)].join("; ");
    Item {
        kind: finding.id.to_string(),
        object_ids: finding.object_ids().iter().map(machine).collect(),
        is_problem: finding.is_problem() || URGENT_WARNINGS.contains(&finding.id),
        advice: format!("{} {commands}", finding.remedy.text).trim().to_owned(),
        what: finding.detail,
        happened_at: 0,
    }
}

fn failed_deployment(deployment: Deployment) -> Option<Item> {
    let Deployment { stack, number, error, finished_at, .. } = &deployment;
    let at = finished_at.filter(|_| deployment.state() == DeploymentState::Failed)?;
    let what = format!("deployment {number} of stack {stack} has failed: {error}");
    Some(failure("deployment-failed", at.seconds, what, ["skep", "stack", "status", stack]))
}

/// An update that the managers have rolled back. It leaves no finding, since the service runs.
fn rollback(tables: &Tables, service: &Service) -> Option<Item> {
    let status =
        service.update_status.as_ref().filter(|_| UpdatePhase::of(service).is_rollback())?;
    let tasks = tables.find::<Task>(By::Service(service.id.parse().ok()?)).map(|task| &**task);
    let abandoned = tasks.filter(|task| task.spec_version != service.spec_version);
    let stated = status.message.split_once(" due to ").map(|(_, cause)| cause);
    let (name, cause) = (names::service(service), last_error(service, abandoned).or(stated)?);
    let what = format!("the update of service {name} was rolled back: {cause}");
    Some(failure(
        "update-rolled-back",
        status.started_at?.seconds,
        what,
        ["skep", "service", "ps", name],
    ))
}

/// `details` is a command that ends with the name of the object.
fn failure(kind: &str, happened_at: i64, what: String, details: [&str; 4]) -> Item {
    let [.., name] = details;
    Item {
        kind: kind.to_owned(),
        object_ids: vec![format!("{name}/{happened_at}")],
        is_problem: true,
        what,
        advice: format!("For details: {}", command(details)),
        happened_at,
    }
}
