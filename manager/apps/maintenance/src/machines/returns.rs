//! The leader's loop that continues the stops of machines, and ends them when they are back.

use std::{collections::BTreeMap, time::Duration};

use skep_control::control::errors::ControlError;
use skep_proto::{skep::MachineStop, swarmkit::Node};
use skep_resource_usage::Samples;
use skep_store::Tx;
use skep_work::Activity;
use tokio::time::Instant;
use tonic::Status;

use super::stop;
use crate::{
    Maintenance,
    pace::{self, BUSY_INTERVAL, IDLE_INTERVAL, Pace},
};

/// How long an engine must be ready before it takes tasks again, even if its `skepd` is locked or
/// not running. An engine that has stopped is declared down sooner.
const ENGINE_ALONE_DELAY: Duration = Duration::from_secs(90);
/// How long the record of a machine's stop is kept. Notifications examine a period without a leader
/// for 10 minutes afterwards.
const KEPT_SECONDS: u64 = 15 * 60;
/// The interval for a machine that is overdue, and may stay away for months.
const OVERDUE_INTERVAL: Duration = Duration::from_secs(5);

/// Since when each stopped machine has had a ready engine, and no report.
type EnginesAlone = BTreeMap<String, Instant>;

/// Watches for stopped machines to return. Never returns, and is safe to drop.
pub async fn run(maintenance: &Maintenance) {
    let mut pace = Pace::new(&maintenance.clock, Activity::Reboots, "stopped machines");
    let mut alone = EnginesAlone::new();
    loop {
        let changes = pace::watch::<MachineStop>(&maintenance.store);
        let result = pass(maintenance, &mut alone).await;
        pace.wait(result, changes).await;
    }
}

pub(super) async fn pass(
    maintenance: &Maintenance,
    alone: &mut EnginesAlone,
) -> Result<Duration, Status> {
    maintenance.remove_damaged::<MachineStop>().await?;
    let (view, now) = (maintenance.store.view(), maintenance.now());
    let stops: Result<Vec<MachineStop>, _> = skep_records::list(&view, &[]).collect();
    let (open, ended): (Vec<_>, Vec<_>) =
        stops.map_err(ControlError::from)?.into_iter().partition(|stop| stop.returned_at == 0);
    alone.retain(|id, _| open.iter().any(|stop| stop.node_id == *id));

    let samples = if open.is_empty() { Samples::default() } else { maintenance.reports.samples() };
    for stop in &open {
        let node = view.get_text::<Node>(&stop.node_id);
        let is_over = node.is_none_or(|node| is_back(stop, node, &samples, alone, now));
        maintenance.write(|tx| end_or_advance(tx, stop, is_over)).await?;
    }
    for stop in ended.iter().filter(|stop| stop.returned_at.abs_diff(now) > KEPT_SECONDS) {
        maintenance.write(|tx| delete_ended(tx, stop)).await?;
    }
    let interval = |stop: &MachineStop| {
        if now <= stop.return_by { BUSY_INTERVAL } else { OVERDUE_INTERVAL }
    };
    Ok(open.iter().map(interval).min().unwrap_or(IDLE_INTERVAL))
}

/// Ends only the stop that was found to be over. Another may have begun since.
pub(super) fn end_or_advance(
    tx: &mut Tx,
    stop: &MachineStop,
    is_over: bool,
) -> Result<(), ControlError> {
    let stored = skep_records::reboots::open_stop(tx, &stop.node_id)?;
    if is_over && stored.as_ref() == Some(stop) {
        stop::end(tx, &stop.node_id)
    } else {
        stop::advance(tx, &stop.node_id).map(drop)
    }
}

/// Deletes the record of an ended stop, unless another stop of that machine has begun since.
pub(super) fn delete_ended(tx: &mut Tx, stop: &MachineStop) -> Result<(), ControlError> {
    if !skep_records::reboots::is_stopped(tx, &stop.node_id) {
        skep_records::delete::<MachineStop>(tx, &[&stop.node_id])?;
    }
    Ok(())
}

/// Returns whether a stopped machine may take tasks again. Its node must be ready and its engine
/// healthy, and it must have restarted or be past its `return_by` time.
///
/// If its `skepd` does not report, a machine that was emptied counts as back once its node has been
/// ready for `ENGINE_ALONE_DELAY`.
fn is_back(
    stop: &MachineStop,
    node: &Node,
    samples: &Samples,
    alone: &mut EnginesAlone,
    now: i64,
) -> bool {
    let Some(machine) = samples.of_machine(node) else {
        // Its `skepd` does not report, so only an engine that stays ready shows the return.
        if !node.is_ready() || !stop.is_empty {
            alone.remove(&node.id);
            return false;
        }
        let since = alone.entry(node.id.clone()).or_insert_with(Instant::now);
        return since.elapsed() >= ENGINE_ALONE_DELAY;
    };
    alone.remove(&node.id);
    let has_engine = samples.of_node(node).is_some_and(|report| report.problem.is_empty());
    if !node.is_ready() || !has_engine {
        return false;
    }
    // A node stays ready for some seconds after it has gone, so only another run ID shows that it
    // is back. If it still has the old one when it should have returned, it has not stopped at all.
    let has_restarted = machine.run_id != stop.run_id;
    let was_called_off = now > stop.return_by;
    has_restarted || was_called_off
}
