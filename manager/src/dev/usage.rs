//! Simulated workers report made-up usage, so that `skep stats`, plots and autoscaling work.

use std::{collections::HashMap, f64::consts::TAU, sync::Arc, time::Duration};

use skep_agent::{
    fleet::Worker,
    link::{self, REPORT_INTERVAL},
    simulated::TaskInfo,
};
use skep_ca::SecurityConfig;
use skep_proto::{
    skep::{NodeReport, ResourceUsage, TaskUsage},
    swarmkit::TaskState,
};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep},
};

use super::commands;

/// The most nodes that report usage. Each takes another connection to every manager.
pub const NODES_MAX: usize = 200;
/// The load of a service rises and falls once in this time.
const LOAD_PERIOD: Duration = Duration::from_secs(10 * 60);

/// Reports usage for the first [`NODES_MAX`] workers. The first workers are the engines of
/// `daemons`, and each daemon reports for its engine. Never returns.
pub async fn report(daemons: &[SecurityConfig], workers: impl Iterator<Item = &Worker>) {
    let (mut links, mut nodes, started) = (JoinSet::new(), Vec::new(), Instant::now());
    for (index, worker) in workers.take(NODES_MAX).enumerate() {
        let (sender, reports) = watch::channel(NodeReport::default());
        let answer: link::Answer =
            Arc::new(|command, _, channel| Box::pin(commands::answer(command, channel)));
        let reporter = daemons.get(index).unwrap_or(worker.security());
        links.spawn(worker.link_as(reporter, reports, answer, rand::random()));
        nodes.push((worker, sender));
    }

    loop {
        let tasks = Vec::from_iter(nodes.iter().map(|(worker, _)| running_tasks(worker)));
        let mut replicas: HashMap<&str, f64> = HashMap::new();
        for task in tasks.iter().flatten() {
            *replicas.entry(&task.service_id).or_default() += 1.0;
        }

        let load = 1.0 + 0.5 * (TAU * started.elapsed().div_duration_f64(LOAD_PERIOD)).sin();
        let sample = |task: &Arc<TaskInfo>| TaskUsage {
            task_id: task.id.to_string(),
            usage: Some(usage(load / replicas[task.service_id.as_str()])),
        };
        for ((_, sender), tasks) in nodes.iter().zip(&tasks) {
            sender.send_replace(NodeReport {
                tasks: tasks.iter().map(sample).collect(),
                ..Default::default()
            });
        }
        sleep(REPORT_INTERVAL).await;
    }
}

fn running_tasks(worker: &Worker) -> Vec<Arc<TaskInfo>> {
    let tasks = worker.node().tasks().into_iter();
    tasks.filter(|(_, state)| *state == TaskState::Running).map(|(task, _)| task).collect()
}

/// Makes up the usage of a task that keeps about this many CPUs busy.
fn usage(cpus: f64) -> ResourceUsage {
    let scaled = |per_cpu: f64| (per_cpu * cpus * rand::random_range(0.95..1.05)) as u64;
    ResourceUsage {
        nano_cpus: scaled(1e9),
        memory_bytes: (32 << 20) + scaled(1e8),
        receive_rate: scaled(2e5),
        send_rate: scaled(1e6),
        read_rate: 0,
        write_rate: scaled(5e4),
    }
}
