//! What receivers of notifications hear of: the findings, and changes that have failed.

use std::{cmp::Reverse, collections::BTreeMap};

use skep_control::control::service_status;
use skep_diagnosis::{
    Finding, Id, Severity,
    finding::{command, shortened},
};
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

use crate::{Facts, LISTED_MAX, findings, safe_advice, service_health, sites};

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
    let main = finding.objects.first().map(|object| &object.kind);
    let subjects = finding.objects.iter().filter(|object| Some(&object.kind) == main);
    let names = Vec::from_iter(subjects.map(|object| {
        if object.name.is_empty() { object.id.as_str() } else { object.name.as_str() }
    }));
    Item {
        kind: finding.id.to_string(),
        object_ids: finding.object_ids().iter().map(machine).collect(),
        is_problem: finding.is_problem() || URGENT_WARNINGS.contains(&finding.id),
        subject: shortened(&names),
        title: finding.title.as_str().to_owned(),
        is_down: is_down(tables, &finding),
        advice: safe_advice::of(&finding),
        what: finding.detail,
        ..Default::default()
    }
}

/// Whether the objects of the finding do not work at all.
fn is_down(tables: &Tables, finding: &Finding) -> bool {
    let has_no_task = |id: &String| service_status(tables, id).running_tasks == 0;
    finding.is_problem()
        && match finding.id {
            Id::NodeDown | Id::NodesHeld => true,
            Id::ServiceReplicas => finding.object_ids().iter().all(has_no_task),
            Id::SiteDown => finding.title.as_str() == sites::ALL_FAIL,
            _ => false,
        }
}

fn failed_deployment(deployment: Deployment) -> Option<Item> {
    let Deployment { stack, number, error, finished_at, .. } = &deployment;
    let at = finished_at.filter(|_| deployment.state() == DeploymentState::Failed)?;
    let what = format!("deployment {number} of stack {stack} has failed: {error}");
    let item = failure("deployment-failed", at.seconds, what, ["skep", "stack", "status", stack]);
    Some(Item { title: "the deployment has failed".into(), ..item })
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
    let details = ["skep", "service", "ps", name];
    let item = failure("update-rolled-back", status.started_at?.seconds, what, details);
    Some(Item { title: "the update was rolled back".into(), ..item })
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
        subject: name.to_owned(),
        ..Default::default()
    }
}
