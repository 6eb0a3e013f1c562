//! Clocks. Certificates begin an hour before they are issued, so clocks that differ by more shut
//! nodes out.
//!
//! Nothing tells a manager's time outright. But the status of a task carries two times: the node's
//! when it happened, and that of the leader who wrote it down moments later. A late report makes
//! them differ more and never less, so of a node's tasks the one with the smallest difference
//! counts.

use std::{
    collections::HashMap,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use skep_ctl_base::objects::Stored as _;
use skep_diagnosis::{
    Action, Finding, Id, Risk, Severity, clocks,
    finding::{counted, shortened},
    title,
};
use skep_proto::{
    prost_types::Timestamp,
    swarmkit::{Node, Task, TaskState},
};

use super::objects;
use crate::inventory::{Inventory, is_skep, managers as members};

const ID: Id = Id::ClockDifference;

fn finding(severity: Severity, what: String) -> Finding {
    Finding::new(ID, severity, title!("the clock differs from the leader's"), what)
        .advice(Risk::None, clocks::ADVICE)
        .actions([Action::shell(Risk::None, clocks::COMMAND)])
}

/// Reports the managers whose clock differs from the leader's.
pub fn managers(inventory: &Inventory) -> Vec<Finding> {
    let mut differences: HashMap<&str, u64> = HashMap::new();
    for task in &inventory.tasks_on_managers {
        if let Some(difference) = difference_secs(task) {
            let least = differences.entry(&task.node_id).or_insert(difference);
            *least = difference.min(*least);
        }
    }

    let (mut apart, mut unknown) = (Vec::new(), Vec::new());
    for node in members(&inventory.nodes).filter(|node| !is_skep(node)) {
        match differences.get(node.id.as_str()) {
            Some(difference) if severity(*difference).is_some() => apart.push((node, *difference)),
            Some(_) => {}
            None => unknown.push(node),
        }
    }

    let mut found = Vec::new();
    let most = apart.iter().map(|(_, difference)| *difference).max();
    if let Some(severity) = most.and_then(severity) {
        let names: Vec<String> =
            apart.iter().map(|(node, by)| format!("{} (by {by} s)", node.name())).collect();
        let what = format!(
            "the clocks of {} differ from that of the leader: {}",
            counted(apart.len(), "manager"),
            shortened(&names)
        );
        found.push(
            finding(severity, what).objects(apart.iter().map(|(node, _)| objects::node(node))),
        );
    }
    if !unknown.is_empty() {
        found.push(unchecked(&unknown));
    }
    found
}

fn unchecked(nodes: &[&Node]) -> Finding {
    let names: Vec<&str> = nodes.iter().map(|node| node.name()).collect();
    let what = format!(
        "the clocks of {} cannot be compared, because no task runs there: {}",
        counted(nodes.len(), "manager"),
        shortened(&names)
    );
    let advice = "Compare them manually.";
    Finding::new(ID, Severity::Unchecked, title!("the clock cannot be compared"), what)
        .advice(Risk::None, advice)
        .actions([Action::shell(Risk::None, "date --utc")])
        .objects(objects::nodes(nodes))
}

/// Reports whether this machine's clock is slow, which is so if the leader's timestamps lie in its
/// future.
pub fn this_machine(inventory: &Inventory) -> Vec<Finding> {
    let written = inventory.nodes.iter().filter_map(|node| node.meta.as_ref()?.updated_at);
    let Some(last) = written.map(|time| time.seconds).max() else { return Vec::new() };
    let ahead = u64::try_from(last).unwrap_or_default().saturating_sub(seconds(inventory.now));
    let Some(severity) = severity(ahead) else { return Vec::new() };
    let what = format!("this machine's clock is {ahead} s behind the leader's");
    vec![finding(severity, what)]
}

fn severity(difference_secs: u64) -> Option<Severity> {
    clocks::severity(Duration::from_secs(difference_secs))
}

/// Between the node's clock and the leader's, of a status that the node has reported.
fn difference_secs(task: &Task) -> Option<u64> {
    let status = task.status.as_ref()?;
    // Earlier states are the managers' own.
    if status.state < i32::from(TaskState::Accepted) {
        return None;
    }
    let (happened, written): (Timestamp, Timestamp) = (status.timestamp?, status.applied_at?);
    Some(happened.seconds.abs_diff(written.seconds))
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO).as_secs()
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Meta, TaskStatus};

    use super::*;
    use crate::check::samples::{NOW, Sample, brief};

    fn at(seconds: i64) -> Option<Timestamp> {
        Some(Timestamp { seconds, nanos: 0 })
    }

    fn task(node: &str, happened: i64, written: i64) -> Task {
        let status = TaskStatus {
            state: TaskState::Running.into(),
            timestamp: at(happened),
            applied_at: at(written),
            ..Default::default()
        };
        Task { node_id: format!("id-{node}"), status: Some(status), ..Default::default() }
    }

    #[test]
    fn the_report_that_came_soonest_tells_a_managers_clock() {
        let table: [(&[Task], &str); 5] = [
            (&[task("m1", 1000, 1001)], ""),
            (&[task("m1", 1000, 9000), task("m1", 2000, 2001)], ""),
            (&[task("m1", 1000, 1200), task("m1", 5300, 5000)], "clock-difference Warning: id-m1"),
            (&[task("m1", 9000, 1000)], "clock-difference Problem: id-m1"),
            (&[task("m2", 1000, 1001)], "clock-difference Unchecked: id-m1"),
        ];
        for (tasks, expected) in table {
            let mut inventory = Sample::default().manager("m1").skep_manager("s1").inventory();
            inventory.tasks_on_managers = tasks.to_vec();
            assert_eq!(brief(&managers(&inventory)).concat(), expected, "{tasks:?}");
        }
    }

    #[test]
    fn a_clock_that_is_slow_sees_writes_of_the_future() {
        let now = i64::try_from(NOW).unwrap();
        for (written, expected) in [
            (now - 100_000, ""),
            (now + 30, ""),
            (now + 300, "clock-difference Warning: "),
            (now + 7200, "clock-difference Problem: "),
        ] {
            let meta = Some(Meta { updated_at: at(written), ..Default::default() });
            let inventory =
                Sample::default().manager("m1").last_node(|node| node.meta = meta).inventory();
            assert_eq!(brief(&this_machine(&inventory)).concat(), expected, "{written}");
        }
    }
}
