//! Measures the load that workers without tasks put on the managers.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use comfy_table::{Table, presets};
use serde::Serialize;

use super::{
    cluster::Cluster, load::join_workers, node_states::NodeStates, report::align, usage::Reading,
    workers::Request,
};
use crate::{manager::Manager, process::resident_bytes};

/// The result of one measurement.
#[derive(Clone, Debug, Serialize)]
pub struct Idle {
    /// The target's name.
    pub target: String,
    /// The number of simulated workers.
    pub nodes: usize,
    /// Time until all workers had joined and had a session.
    pub joined_seconds: f64,
    /// Duration of the measurement.
    pub seconds: f64,
    /// How often a worker was marked as down or unknown.
    pub lost_nodes: usize,
    /// The number of heartbeats that were answered.
    pub heartbeats: usize,
    /// CPU time of the leader.
    pub leader_cpu_seconds: f64,
    /// CPU time of all managers.
    pub managers_cpu_seconds: f64,
    /// CPU time of the workers' process.
    pub workers_cpu_seconds: f64,
    /// Resident memory of the leader at the end.
    pub leader_bytes: u64,
    /// Resident memory of the leader before the workers joined.
    pub leader_bytes_before: u64,
}

/// Lets workers join, and measures the managers while nothing happens.
pub async fn measure(cluster: &Cluster, nodes: usize, time: Duration) -> anyhow::Result<Idle> {
    let target = cluster.target();
    let socket = target.sockets.first().context("the target has no socket")?;
    let leader = *target.pids.first().context("the managers' processes are not known")?;
    let leader_bytes_before = resident_bytes(leader)?;
    let mut control = Manager::open(socket, 1).await?.control();
    let mut workers = join_workers(&mut control, nodes, 0).await?;
    let mut states = NodeStates::follow(&cluster.watched_socket()).await?;

    let pids: Vec<u32> = target.pids.iter().copied().chain(workers.pids()).collect();
    let heartbeats = workers.count(&Request::Heartbeats)?;
    let (start, before) = (Instant::now(), Reading::of(&pids)?);
    tokio::time::sleep(time).await;
    let after = Reading::of(&pids)?;
    let cpu = |pids: &[u32]| after.cpu_seconds(pids) - before.cpu_seconds(pids);
    Ok(Idle {
        target: target.name.clone(),
        nodes,
        joined_seconds: workers.joined().as_secs_f64(),
        seconds: start.elapsed().as_secs_f64(),
        lost_nodes: states.read(|record| record.lost(&workers.freezing(), false)).await?,
        heartbeats: workers.count(&Request::Heartbeats)? - heartbeats,
        leader_cpu_seconds: cpu(&[leader]),
        managers_cpu_seconds: cpu(&target.pids),
        workers_cpu_seconds: cpu(&workers.pids()),
        leader_bytes: resident_bytes(leader)?,
        leader_bytes_before,
    })
}

/// The results as a table.
pub fn table(measured: &[Idle]) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header([
        "TARGET",
        "WORKERS",
        "JOINED S",
        "LOST",
        "LEADER'S CPU %",
        "LEADER MiB",
        "KiB PER WORKER",
        "HEARTBEATS/S",
        "LEADER'S µs EACH",
        "MANAGERS' µs EACH",
        "WORKERS' µs EACH",
    ]);

    for idle in measured {
        let each = |cpu_seconds: f64| cpu_seconds * 1e6 / idle.heartbeats.max(1) as f64;
        let grown = idle.leader_bytes.saturating_sub(idle.leader_bytes_before) as f64;
        table.add_row([
            idle.target.clone(),
            idle.nodes.to_string(),
            format!("{:.1}", idle.joined_seconds),
            idle.lost_nodes.to_string(),
            format!("{:.1}", 100.0 * idle.leader_cpu_seconds / idle.seconds),
            format!("{:.0}", idle.leader_bytes as f64 / f64::from(1 << 20)),
            format!("{:.1}", grown / 1024.0 / idle.nodes as f64),
            format!("{:.0}", idle.heartbeats as f64 / idle.seconds),
            format!("{:.0}", each(idle.leader_cpu_seconds)),
            format!("{:.0}", each(idle.managers_cpu_seconds)),
            format!("{:.0}", each(idle.workers_cpu_seconds)),
        ]);
    }

    align(&mut table, Some(0));
    table.trim_fmt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_shares_and_the_cost_of_a_heartbeat() {
        let idle = Idle {
            target: "skep".into(),
            nodes: 1_024,
            joined_seconds: 2.04,
            seconds: 10.0,
            lost_nodes: 0,
            heartbeats: 2_000,
            leader_cpu_seconds: 0.5,
            managers_cpu_seconds: 0.8,
            workers_cpu_seconds: 1.0,
            leader_bytes: 100 << 20,
            leader_bytes_before: 50 << 20,
        };
        let expected = "\
TARGET  WORKERS  JOINED S  LOST  LEADER'S CPU %  LEADER MiB  KiB PER WORKER  HEARTBEATS/S  LEADER'S µs EACH  MANAGERS' µs EACH  WORKERS' µs EACH
skep       1024       2.0     0             5.0         100            50.0           200               250                400               500";
        assert_eq!(table(&[idle]), expected);
    }
}
