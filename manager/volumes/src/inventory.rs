//! Keeps the records of which node has which volume. The scheduler adds one with each assignment;
//! this loop adds what nodes report, and removes what they do not have any more.

use std::{collections::BTreeSet, time::Duration};

use skep_objects::{node::machines, task::is_on_worker, volumes::of_task};
use skep_orchestrator::pins::update_waiting_tasks;
use skep_proto::{
    skep::VolumeCopy,
    swarmkit::{Node, Task},
};
use skep_resources::{
    RecordError, Typed as _, delete, get, list,
    volumes::{is_pinned, is_pinned_on, record_copy},
};
use skep_scheduler::path_check::is_on_trial;
use skep_store::{Tables, Tx};
use skep_usage::Samples;
use tokio::time::sleep;

use crate::Volumes;

const INTERVAL: Duration = Duration::from_secs(10);

pub async fn run(volumes: &Volumes) {
    let mut missed_before = BTreeSet::new();
    loop {
        sleep(INTERVAL).await;
        let (view, samples) = (volumes.store.view(), volumes.reports.samples());
        let Ok(Difference { new, old, missing }) =
            skep_host::spawn_blocking(move || compare(&view, &samples)).await
        else {
            continue;
        };
        // A report may be older than a new volume, so a record goes only when it is missed twice.
        let gone = Vec::from_iter(missing.intersection(&missed_before).cloned());
        missed_before = missing;
        // The next pass repeats the writes that fail.
        volumes.store.batch(&new, add).await;
        volumes.store.batch(&old, record_old).await;
        volumes.store.batch(&gone, |tx, key: &Vec<String>| remove(tx, key)).await;
    }
}

pub fn add(tx: &mut Tx, copy: &VolumeCopy) -> Result<(), RecordError> {
    if matches!(get::<VolumeCopy>(tx, &copy.key()), Ok(Some(_))) {
        Ok(())
    } else {
        record_copy(tx, copy)
    }
}

fn record_old(tx: &mut Tx, copy: &VolumeCopy) -> Result<(), RecordError> {
    if is_pinned_on(tx, &copy.name, &copy.node_id) { Ok(()) } else { record_copy(tx, copy) }
}

fn remove(tx: &mut Tx, key: &[String]) -> Result<(), RecordError> {
    let old = get::<VolumeCopy>(tx, key).ok().flatten().filter(|copy| copy.is_old);
    delete::<VolumeCopy>(tx, key)?;
    old.map_or(Ok(()), |copy| update_waiting_tasks(tx, &[copy.name]))
}

struct Difference {
    new: Vec<VolumeCopy>,
    /// The copies that their nodes have marked as old, and the store has not.
    old: Vec<VolumeCopy>,
    /// The keys of records.
    missing: BTreeSet<Vec<String>>,
}

fn compare(tables: &Tables, samples: &Samples) -> Difference {
    let (mut present, mut missing) = (present(tables, samples), BTreeSet::new());
    let reports =
        |node: &Node| samples.of_node(node).is_some_and(|report| report.volumes.is_some());
    for copy in list::<VolumeCopy>(tables, &[]).flatten() {
        let is_present = present.remove(&[copy.name.clone(), copy.node_id.clone()]);
        if !is_present && tables.get_text::<Node>(&copy.node_id).is_none_or(|node| reports(node)) {
            missing.insert(copy.key());
        }
    }
    let new =
        present.into_iter().map(|[name, node_id]| VolumeCopy { name, node_id, is_old: false });
    Difference { new: new.collect(), old: old_copies(tables, samples), missing }
}

/// Without a pin, the operator has given up the newer data, and tasks may use any copy.
fn old_copies(tables: &Tables, samples: &Samples) -> Vec<VolumeCopy> {
    let mut copies = Vec::new();
    for node in machines(tables) {
        let report = samples.of_node(node).and_then(|report| report.volumes.as_ref());
        let reported = report.into_iter().flat_map(|report| &report.volumes);
        for volume in reported.filter(|volume| volume.mark.as_ref().is_some_and(|mark| mark.is_old))
        {
            let copy =
                VolumeCopy { name: volume.name.clone(), node_id: node.id.clone(), is_old: true };
            if is_pinned(tables, &copy.name)
                && get(tables, &copy.key()).ok().flatten().as_ref() != Some(&copy)
            {
                copies.push(copy);
            }
        }
    }
    copies
}

/// The name and the node of each volume that is reported or in use.
pub fn present(tables: &Tables, samples: &Samples) -> BTreeSet<[String; 2]> {
    let mut present = BTreeSet::new();
    for node in machines(tables) {
        let report = samples.of_node(node).and_then(|report| report.volumes.as_ref());
        let reported = report.into_iter().flat_map(|report| &report.volumes);
        present.extend(reported.map(|volume| [volume.name.clone(), node.id.clone()]));
    }
    // An engine that lacks a host path rejects the task before it creates a volume.
    for task in tables.all::<Task>().filter(|task| is_on_worker(task) && !is_on_trial(task)) {
        present.extend(of_task(task).into_iter().map(|volume| [volume.name, task.node_id.clone()]));
    }
    present
}
