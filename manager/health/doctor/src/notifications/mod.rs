//! Collects the items for notifications: the doctor's findings, and changes that have failed.

mod failed_changes;
mod maintenance;
mod past_outages;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
};

use skep_control::control::service_status;
use skep_diagnosis::{Finding, Id, ObjectKind, finding::shortened};
use skep_notify::Check;
use skep_objects::{node::is_paired_daemon, task::containers::tasks_of, volumes::mounts_any};
use skep_proto::{
    pairing::partner_id,
    skep::{NotificationItem as Item, NotificationPart as Part},
    swarmkit::{Node, Service},
};
use skep_records::{ReadResult as _, reboots};
use skep_store::Tables;

use self::{failed_changes::FailedChanges, maintenance::Maintenance};
use crate::{Facts, LISTED_MAX, findings, safe_advice};

/// The parts of one finding that are told apart.
const PARTS_MAX: usize = 50;

/// The warnings that notifications report as problems.
const URGENT_WARNINGS: [Id; 3] = [Id::JobFailed, Id::RebootFailed, Id::VolumeSplit];

/// Runs all checks. `None` without the stored objects.
pub fn for_notifications(facts: &Facts<'_>) -> Option<Check> {
    let (tables, mut check) = (facts.tables?, Check::default());
    let maintenance = Maintenance::new(tables, skep_https::seconds(facts.now));
    let changes = FailedChanges::new(facts, tables);
    let mut counts = BTreeMap::<Id, usize>::new();
    // `changes` reports each failed change once, as an event.
    let is_news = |finding: &Finding| {
        finding.is_worth_an_alert()
            && ![Id::DeploymentFailed, Id::UpdateRolledBack].contains(&finding.id)
    };
    for finding in findings(facts).into_iter().filter(is_news) {
        *counts.entry(finding.id.clone()).or_default() += 1;
        let (id, is_starting) = (finding.id.clone(), finding.is_starting);
        let service = finding.object_ids().first().and_then(|id| tables.get_text::<Service>(id));
        let is_of_reboot = maintenance.is_of_reboot(&finding);
        let item = item(tables, finding);
        if is_of_reboot || maintenance.is_of_update(&id, &item) {
            check.expected.push(item);
            continue;
        }
        if let Some(service) = service.filter(|_| item.is_down)
            && (id == Id::SiteDown || past_outages::has_failed(tables, service, facts.now))
        {
            check.failed_services.insert(service.id.clone());
        }
        match (id, service) {
            (Id::ServiceReplicas, _) if is_starting || item.object_ids.is_empty() => {
                check.expected.push(item);
            }
            (Id::ServiceUpdate, Some(service)) => changes.paused(item, service).add_to(&mut check),
            _ => check.items.push(item),
        }
    }
    counts.retain(|_, count| *count >= LISTED_MAX);
    check.truncated_kinds = counts.into_keys().collect();

    let ids = tables.all::<Service>().map(|service| service.id.clone());
    check.running_services =
        ids.filter(|id| service_status(tables, id).running_tasks > 0).collect();
    let restarted = tables
        .all::<Service>()
        .filter(|service| past_outages::is_restarted(tables, service, facts.now));
    check.restarted_services = restarted.map(|service| service.id.clone()).collect();
    for change in changes.recent(&maintenance) {
        change.add_to(&mut check);
    }
    let outage = past_outages::without_leader(facts, tables);
    check.items.extend(outage.filter(|outage| !maintenance.is_planned_outage(tables, outage)));
    check.items.extend(maintenance.results());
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
    let mut object_ids = Vec::from_iter(finding.object_ids().iter().map(machine));
    // A round that has failed is an event, which has no end.
    let round =
        (finding.id == Id::RebootFailed).then(|| reboots::round(tables).unreadable_as_absent());
    object_ids.extend(round.as_ref().map(|round| format!("round/{}", round.number)));
    Item {
        happened_at: round.map_or(0, |round| round.phase_began_at),
        kind: finding.id.to_string(),
        level: finding.extent.level,
        parts: parts(tables, &finding, &object_ids),
        object_ids,
        is_problem: finding.is_problem() || URGENT_WARNINGS.contains(&finding.id),
        subject: shortened(&names),
        title: finding.title.as_str().to_owned(),
        is_down: is_down(tables, &finding),
        advice: safe_advice::of(&finding),
        what: match finding.id {
            Id::ServiceReplicas | Id::ServiceUpdate | Id::StickySlots => {
                safe_advice::without_commands(&finding.detail)
            }
            _ => finding.detail,
        },
        ..Default::default()
    }
}

/// Returns the parts that a finding affects: those that it names, and its objects that have no ID,
/// such as volumes.
fn parts(tables: &Tables, finding: &Finding, object_ids: &[String]) -> Vec<Part> {
    let all = if object_ids.is_empty() { vec![String::new()] } else { object_ids.to_vec() };
    let mut parts = BTreeSet::new();
    for name in &finding.extent.parts {
        parts.extend(all.iter().map(|id| (id, name)));
    }
    for object in finding.objects.iter().filter(|object| object.id.is_empty()) {
        let mounts_it = |id: &&String| {
            let mut tasks = tables
                .get_text::<Service>(id)
                .into_iter()
                .flat_map(|service| tasks_of(tables, service));
            object.kind == ObjectKind::Volume
                && tasks.any(|task| mounts_any(task, slice::from_ref(&object.name)))
        };
        let users = Vec::from_iter(all.iter().filter(mounts_it));
        let owners = if users.is_empty() { all.iter().collect() } else { users };
        parts.extend(owners.into_iter().map(|id| (id, &object.name)));
    }
    let part = |(id, name): (&String, &String)| Part { object_id: id.clone(), name: name.clone() };
    parts.into_iter().take(PARTS_MAX).map(part).collect()
}

/// Returns whether the finding is a total outage: nodes are down or held, its services have no
/// running task, or a site is completely down.
fn is_down(tables: &Tables, finding: &Finding) -> bool {
    let has_no_task = |id: &String| service_status(tables, id).running_tasks == 0;
    finding.is_problem()
        && match finding.id {
            Id::NodeDown | Id::NodesHeld => true,
            Id::ServiceReplicas => finding.object_ids().iter().all(has_no_task),
            Id::SiteDown => finding.extent.is_total,
            _ => false,
        }
}
