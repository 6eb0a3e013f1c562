//! Adds up the usage of running tasks, by task, service, stack or node.

use std::collections::{BTreeMap, BTreeSet};

use skep_diagnosis::finding::shortened;
use skep_objects::{
    labels::STACK,
    names,
    node::{is_lost, runs_tasks},
    task::{
        containers::{self, is_running},
        is_attachment,
    },
};
use skep_proto::{
    skep::{GetUsageResponse, UsageGroup, UsageRow},
    swarmkit::{Node, Resources, Service, Task},
};
use skep_store::Tables;

use crate::Samples;

/// Which tasks count: those that match each field that is set.
#[derive(Default)]
pub struct Selection<'t> {
    /// Any of these services.
    pub services: Vec<&'t Service>,
    /// The name of a stack.
    pub stack: Option<&'t str>,
    /// A node that runs tasks.
    pub node: Option<&'t Node>,
}

/// Returns a row for each group that has selected tasks, and the reasons why tasks lack samples.
/// When grouping by node without other conditions, empty nodes get a row too.
pub fn totals(
    tables: &Tables,
    samples: &Samples,
    group: UsageGroup,
    selection: &Selection<'_>,
) -> GetUsageResponse {
    let mut rows: BTreeMap<&str, UsageRow> = BTreeMap::new();
    let mut obstacles: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut outdated = BTreeSet::new();
    let mut note_obstacle = |node| {
        if let Some(obstacle) = samples.usage_obstacle(node) {
            obstacles.entry(obstacle).or_default().insert(names::hostname(node));
        } else if samples.is_outdated(node) {
            outdated.insert(names::hostname(node));
        }
    };
    let is_selected_node = |node: &Node| selection.node.is_none_or(|only| only.id == node.id);
    if group == UsageGroup::Node && selection.services.is_empty() && selection.stack.is_none() {
        let nodes = tables
            .all::<Node>()
            .filter(|node| runs_tasks(node, node.description.as_ref()) && is_selected_node(node));
        for node in nodes {
            rows.insert(&node.id, node_row(samples, node));
            note_obstacle(node);
        }
    }
    let tasks: Box<dyn Iterator<Item = &Task>> = match &selection.services[..] {
        [] => Box::new(tables.all::<Task>().map(|task| &**task)),
        services => {
            Box::new(services.iter().flat_map(|service| containers::tasks_of(tables, service)))
        }
    };
    for task in tasks.filter(|task| {
        is_running(task)
            && !is_attachment(task)
            && selection.stack.is_none_or(|only| only == stack(task))
    }) {
        let node = tables.get_text::<Node>(&task.node_id).filter(|node| is_selected_node(node));
        // The last status of a task on a lost node says nothing.
        let Some(node) = node.filter(|node| !is_lost(node) || samples.of_node(node).is_some())
        else {
            continue;
        };
        let key = match group {
            UsageGroup::Task => &task.id,
            UsageGroup::Service => &task.service_id,
            UsageGroup::Stack => stack(task),
            UsageGroup::Node => &node.id,
        };
        let row = rows.entry(key).or_insert_with(|| empty_row(group, samples, task, node));
        add_resources(row, task, group != UsageGroup::Node);
        let usage = samples.of_task(tables, task);
        if usage.is_none() || samples.is_outdated(node) {
            note_obstacle(node);
        }
        if let Some(usage) = usage {
            *row.usage.get_or_insert_default() += usage;
            row.sampled_tasks += 1;
        }
    }
    let mut rows: Vec<UsageRow> = rows.into_values().collect();
    rows.sort_by(|one, other| order(one).cmp(&order(other)));
    let warning = |(why, nodes): (&str, BTreeSet<&str>)| {
        format!("no usage from {}: {why}", shortened(&Vec::from_iter(nodes)))
    };
    let mut warnings: Vec<String> = obstacles.into_iter().map(warning).collect();
    if !outdated.is_empty() {
        warnings.push(format!(
            "the usage of {} is not current: the Docker Engine there has not answered yet; try again, or run 'skep doctor'",
            shortened(&Vec::from_iter(outdated))
        ));
    }
    GetUsageResponse { rows, warnings }
}

/// Returns the sort key of a row: by name, with slot 2 before slot 10.
fn order(row: &UsageRow) -> (&str, usize, &str) {
    let (name, slot) = row.name.split_once('.').unwrap_or((&row.name, ""));
    (name, slot.len(), slot)
}

fn stack(task: &Task) -> &str {
    task.service_annotations
        .as_ref()
        .and_then(|annotations| annotations.labels.get(STACK))
        .map_or("", String::as_str)
}

fn empty_row(group: UsageGroup, samples: &Samples, task: &Task, node: &Node) -> UsageRow {
    let service = task.service_annotations.as_ref().map_or("", |annotations| &annotations.name);
    let (id, name, hostname) = match group {
        UsageGroup::Node => return node_row(samples, node),
        UsageGroup::Task => (task.id.as_str(), names::task(task), names::hostname(node)),
        UsageGroup::Service => (task.service_id.as_str(), service.to_owned(), ""),
        UsageGroup::Stack => ("", stack(task).to_owned(), ""),
    };
    UsageRow {
        id: id.to_owned(),
        name,
        stack: stack(task).to_owned(),
        hostname: hostname.to_owned(),
        ..Default::default()
    }
}

fn node_row(samples: &Samples, node: &Node) -> UsageRow {
    let [limit_nano_cpus, limit_memory_bytes] =
        amounts(node.description.as_ref().and_then(|description| description.resources.as_ref()));
    UsageRow {
        id: node.id.clone(),
        name: names::hostname(node).to_owned(),
        limit_nano_cpus,
        limit_memory_bytes,
        usage: samples.usage_obstacle(node).is_none().then(Default::default),
        machine_load: samples.of_machine(node).and_then(|machine| machine.load),
        disk: samples.of_node(node).and_then(|report| {
            report.disk.iter().chain(&report.image_disk).min_by_key(|disk| disk.free_bytes).cloned()
        }),
        ..Default::default()
    }
}

fn add_resources(row: &mut UsageRow, task: &Task, with_limits: bool) {
    let resources = task.spec.as_ref().and_then(|spec| spec.resources.as_ref());
    let reserved = amounts(resources.and_then(|resources| resources.reservations.as_ref()));
    for (sum, amount) in
        [&mut row.reserved_nano_cpus, &mut row.reserved_memory_bytes].into_iter().zip(reserved)
    {
        *sum = sum.saturating_add(amount);
    }
    if with_limits {
        let limits = amounts(resources.and_then(|resources| resources.limits.as_ref()));
        for (sum, amount) in
            [&mut row.limit_nano_cpus, &mut row.limit_memory_bytes].into_iter().zip(limits)
        {
            let is_unlimited = amount == 0 || *sum == 0 && row.tasks > 0;
            *sum = if is_unlimited { 0 } else { sum.saturating_add(amount) };
        }
    }
    row.tasks += 1;
}

/// Returns the nano-CPUs and the memory bytes.
fn amounts(resources: Option<&Resources>) -> [u64; 2] {
    resources.map_or([0; 2], |resources| {
        [resources.nano_cpus, resources.memory_bytes].map(|amount| amount.try_into().unwrap_or(0))
    })
}

#[cfg(test)]
mod tests {
    use skep_proto::skep::{ContainerAccess, NodeReport, TaskUsage};
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::Reports;

    #[tokio::test]
    async fn earlier_samples_are_not_shown_as_current() {
        let (store, id) = (Store::system(), "n".repeat(25));
        let _solo = lead_alone(&store);
        store.update(|tx| tx.create(Node { id: id.clone(), ..Default::default() })).await.unwrap();
        let task = Task { id: "t".repeat(25), node_id: id.clone(), ..Default::default() };
        for (samples_slowly, engine_silent_seconds, warning, is_used) in [
            (false, 0, None, true),
            (true, 0, Some("is not current"), true),
            (false, 5, Some("its Docker Engine does not answer"), false),
        ] {
            let (reports, access) = (Reports::default(), ContainerAccess::All.into());
            let tasks =
                vec![TaskUsage { task_id: task.id.clone(), usage: Some(Default::default()) }];
            let report = NodeReport {
                access,
                tasks,
                samples_slowly,
                engine_silent_seconds,
                ..Default::default()
            };
            reports.put(id.as_str().into(), report);
            let usage =
                totals(&store.view(), &reports.samples(), UsageGroup::Node, &Selection::default());
            assert_eq!(usage.warnings.is_empty(), warning.is_none());
            assert!(usage.warnings.concat().contains(warning.unwrap_or_default()));
            assert_eq!(reports.samples().of_task(&store.view(), &task).is_some(), is_used);
        }
    }
}
