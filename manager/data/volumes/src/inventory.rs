//! Keeps the records of which node has which volume. The scheduler adds one with each assignment;
//! this loop adds what nodes report, and removes what they do not have any more.

use std::{collections::BTreeSet, time::Duration};

use skep_objects::{node::machines, task::is_on_worker, volumes::of_task};
use skep_placement::{copies, paths::is_on_trial, pins, update_waiting_tasks};
use skep_proto::{
    skep::ReportedVolume,
    swarmkit::{Node, Task},
};
use skep_records::{ReadError, RecordError};
use skep_resource_usage::Samples;
use skep_store::{Tables, Tx};
use skep_work::{Activity, Attempts};
use tokio::time::sleep;

use crate::{Volumes, task_scans};

const INTERVAL: Duration = Duration::from_secs(10);

/// The name and the node of a volume.
type Key = [String; 2];

pub async fn run(volumes: &Volumes) {
    let mut attempts = Attempts::new(Activity::VolumeOperations, "the inventory".to_owned());
    let mut missed_before = BTreeSet::new();
    loop {
        let tasks = volumes.store.view().count::<Task>();
        sleep(INTERVAL.max(task_scans::interval_min(tasks))).await;
        let samples = volumes.reports.samples();
        let difference = volumes.compute(move |tables| compare(tables, &samples)).await;
        let Ok(Difference { new, old, missing }) = difference else { continue };
        // A report may be older than a new volume, so a record goes only when it is missed twice.
        let gone = Vec::from_iter(missing.intersection(&missed_before).cloned());
        missed_before = missing;
        let mut written = volumes.store.batch(&old, record_old).await;
        written.extend(volumes.store.batch(&new, add).await);
        written.extend(volumes.store.batch(&gone, remove).await);
        attempts.ended("cannot record the volumes of nodes; retrying", written);
    }
}

/// Adds the record of a volume that a node has, or repairs it.
pub fn add(tx: &mut Tx, [name, node_id]: &Key) -> Result<(), RecordError> {
    match copies::get(tx, name, node_id) {
        Ok(Some(_)) | Err(ReadError::Newer(_)) => Ok(()),
        Ok(None) => copies::record(tx, name, node_id),
        Err(ReadError::Damaged(_)) => {
            copies::record(tx, name, node_id)?;
            update_waiting_tasks(tx, std::slice::from_ref(name))
        }
    }
}

fn record_old(tx: &mut Tx, [name, node_id]: &Key) -> Result<(), RecordError> {
    if pins::is_pinned_on(tx, name, node_id) {
        Ok(())
    } else {
        copies::record_old(tx, name, node_id)
    }
}

fn remove(tx: &mut Tx, [name, node_id]: &Key) -> Result<(), RecordError> {
    let may_hold_tasks = copies::is_old(tx, name, node_id) != Ok(false);
    copies::remove(tx, name, node_id)?;
    if may_hold_tasks { update_waiting_tasks(tx, std::slice::from_ref(name)) } else { Ok(()) }
}

struct Difference {
    /// The copies without a readable record.
    new: BTreeSet<Key>,
    /// The copies that their nodes have marked as old, and the store has not.
    old: Vec<Key>,
    /// The records without a copy.
    missing: BTreeSet<Key>,
}

fn compare(tables: &Tables, samples: &Samples) -> Difference {
    let mut present = present(tables, samples);
    let reports =
        |node: &Node| samples.of_node(node).is_some_and(|report| report.volumes.is_some());
    let mut missing =
        BTreeSet::from_iter(copies::keys(tables).filter(|key| !present.contains(key)));
    missing
        .retain(|[_, node_id]| tables.get_text::<Node>(node_id).is_none_or(|node| reports(node)));
    present.retain(|[name, node_id]| !matches!(copies::get(tables, name, node_id), Ok(Some(_))));
    Difference { new: present, old: old_copies(tables, samples), missing }
}

/// Returns the copies that nodes report as old, but that are not yet recorded as old. Volumes
/// without a pin are skipped: the operator has given up the newer data, and tasks may use any copy.
fn old_copies(tables: &Tables, samples: &Samples) -> Vec<Key> {
    let old = reported(tables, samples).filter(|(volume, node)| {
        volume.mark.as_ref().is_some_and(|mark| mark.is_old)
            && pins::is_pinned(tables, &volume.name)
            && copies::is_old(tables, &volume.name, &node.id) != Ok(true)
    });
    old.map(|(volume, node)| [volume.name.clone(), node.id.clone()]).collect()
}

fn reported<'a>(
    tables: &'a Tables,
    samples: &'a Samples,
) -> impl Iterator<Item = (&'a ReportedVolume, &'a Node)> {
    machines(tables).flat_map(|node| {
        let report = samples.of_node(node).and_then(|report| report.volumes.as_ref());
        report.into_iter().flat_map(|report| &report.volumes).map(move |volume| (volume, node))
    })
}

/// Returns the name and node of each volume that a node reports or a task uses.
pub fn present(tables: &Tables, samples: &Samples) -> BTreeSet<Key> {
    let keys =
        reported(tables, samples).map(|(volume, node)| [volume.name.clone(), node.id.clone()]);
    let mut present = BTreeSet::from_iter(keys);
    // An engine that lacks a host path rejects the task before it creates a volume.
    for task in tables.all::<Task>().filter(|task| is_on_worker(task) && !is_on_trial(task)) {
        present.extend(of_task(task).into_iter().map(|volume| [volume.name, task.node_id.clone()]));
    }
    present
}
