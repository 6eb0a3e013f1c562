//! Faults during a measurement: a leader that is killed, and workers that freeze.

use std::{
    str::FromStr,
    time::{Duration, Instant},
};

use serde::Serialize;
use skep_proto::swarmkit::control_client::ControlClient;
use tonic::transport::Channel;

use super::{
    load::{Load, running},
    node_states::NodeStates,
    record::Step,
    worker_process::WorkerProcesses,
};
use crate::statistics::Summary;

/// How long workers freeze unless told otherwise.
const FREEZE_SECONDS: u64 = 60;
/// Interval of the checks whether the cluster has settled. They cost the managers something.
const SETTLE_INTERVAL: Duration = Duration::from_millis(250);

/// The faults of a measurement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// Kill the leader when half of the tasks run.
    pub kill_leader: bool,
    /// Freeze workers once all tasks run.
    pub freeze: Option<Freeze>,
    /// Clients that ask for all tasks without a pause.
    pub listers: usize,
}

impl Faults {
    /// Number of workers that freeze.
    pub fn freezing(&self) -> usize {
        self.freeze.map_or(0, |freeze| freeze.workers)
    }
}

/// Workers that freeze, written as `N[,SECONDS]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Freeze {
    /// The number of workers to freeze.
    pub workers: usize,
    /// How long they are frozen.
    pub time: Duration,
}

impl FromStr for Freeze {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Freeze, &'static str> {
        let (workers, seconds) = text.split_once(',').unwrap_or((text, ""));
        let seconds = if seconds.is_empty() { Ok(FREEZE_SECONDS) } else { seconds.parse() };
        match (workers.parse(), seconds) {
            (Ok(workers), Ok(seconds)) if workers > 0 => {
                Ok(Freeze { workers, time: Duration::from_secs(seconds) })
            }
            _ => Err("write N or N,SECONDS, such as 3000,60"),
        }
    }
}

/// The measured effects of the faults.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct FaultResult {
    /// Whether the leader was killed.
    pub leader_killed: bool,
    /// Time from the kill until every worker had a session with another leader.
    pub registered_seconds: Option<f64>,
    /// Time from the kill until every worker had its assignments from the new leader.
    pub assigned_seconds: Option<f64>,
    /// Workers that had to connect again for it.
    pub reconnected: usize,
    /// The times from the kill until each worker had connected again, had a session, and had its
    /// assignments.
    pub steps: [Option<Summary>; 3],
    /// Workers that were frozen.
    pub frozen: usize,
    /// Frozen workers that were marked as unknown.
    pub frozen_unknown: usize,
    /// Frozen workers that were marked as down.
    pub frozen_down: usize,
    /// Tasks that were started on another worker instead of a frozen one.
    pub moved: usize,
    /// Time from the last fault until all workers were ready and all tasks ran.
    pub settled_seconds: Option<f64>,
}

/// Waits until every worker has taken a step since `killed_us`. Returns the time that it took.
pub async fn step_since(
    step: Step,
    workers: &mut WorkerProcesses,
    killed_us: u64,
    load: &Load,
) -> anyhow::Result<Option<f64>> {
    let start = Instant::now();
    while start.elapsed() < load.limit {
        let times = workers.step_times(step)?;
        if let (Some(first), Some(last)) = (times.first(), times.last())
            && times.len() == load.nodes
            && *first >= killed_us
        {
            return Ok(Some((last - killed_us) as f64 / 1e6));
        }
        tokio::time::sleep(SETTLE_INTERVAL).await;
    }
    Ok(None)
}

/// Waits until all workers are ready and all tasks run. Returns the time since the fault.
pub async fn settled(
    control: &mut ControlClient<Channel>,
    states: &mut NodeStates,
    services: &[String],
    load: &Load,
    fault: Instant,
) -> anyhow::Result<Option<f64>> {
    let start = Instant::now();
    while start.elapsed() < load.limit {
        if states.read(|record| record.all_ready()).await?
            && running(control, services).await.is_ok_and(|n| n >= load.tasks)
        {
            return Ok(Some(fault.elapsed().as_secs_f64()));
        }
        tokio::time::sleep(SETTLE_INTERVAL).await;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_freeze_has_a_number_of_workers_and_may_have_a_time() {
        let freeze = |workers, seconds| Ok(Freeze { workers, time: Duration::from_secs(seconds) });
        assert_eq!("3000".parse(), freeze(3000, 60));
        assert_eq!("5,10".parse(), freeze(5, 10));
        for text in ["", "0", "x", "5,x", "-1", "5,1,1"] {
            assert!(text.parse::<Freeze>().is_err(), "{text}");
        }
    }
}
