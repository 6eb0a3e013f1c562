//! The result of one measurement.

use serde::Serialize;

use super::{faults::FaultResult, listers::Lists, usage::Usage};

/// The result of one measurement.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    /// The target's name.
    pub target: String,
    /// Number of the round.
    pub round: u32,
    /// The number of simulated workers.
    pub nodes: usize,
    /// The number of tasks that were requested.
    pub tasks: usize,
    /// The number of services.
    pub services: usize,
    /// Overlay networks that the services used in turn.
    pub networks: usize,
    /// Tasks that were RUNNING at the end, according to the managers.
    pub running: usize,
    /// How often a worker without a fault was marked as down or unknown.
    pub lost_nodes: usize,
    /// Tasks that were started, without a fault, for a slot that already had one.
    pub started_twice: usize,
    /// The effects of the faults, if there were any.
    pub faults: Option<FaultResult>,
    /// The responses that the clients of `--listers` received.
    pub lists: Lists,
    /// Time until all workers had joined and had a session.
    pub joined_seconds: f64,
    /// Time to create all services.
    pub created_seconds: f64,
    /// Time from the first call until a manager accepted the report that the first task runs.
    pub first_seconds: f64,
    /// Time from the first call until the managers had accepted that half of the tasks run.
    pub p50_seconds: f64,
    /// Time from the first call until the managers had accepted that 99 % of the tasks run.
    pub p99_seconds: f64,
    /// Time from the first call until the managers showed all tasks as RUNNING, or the timeout.
    pub all_seconds: f64,
    /// Messages with assignments that the workers got, including the first one of each.
    pub assignment_messages: usize,
    /// Reports that managers accepted, each with the states of any number of tasks.
    pub reports: usize,
    /// Usage of each manager.
    pub managers: Vec<Usage>,
    /// Usage of the workers' processes together.
    pub workers: Usage,
    /// Times in seconds at which tasks were reported as running; at most a thousand.
    pub curve: Vec<f64>,
}

impl Measured {
    /// Tasks per second.
    pub fn per_second(&self) -> f64 {
        self.running as f64 / self.all_seconds
    }

    /// CPU time of all managers per task, in microseconds.
    pub fn manager_cpu_us(&self) -> f64 {
        let all: f64 = self.managers.iter().map(|manager| manager.cpu_seconds).sum();
        all * 1e6 / self.running.max(1) as f64
    }

    /// CPU time of the workers per task, in microseconds.
    pub fn worker_cpu_us(&self) -> f64 {
        self.workers.cpu_seconds * 1e6 / self.running.max(1) as f64
    }

    /// Peak memory of the largest manager, in MiB.
    pub fn peak_mib(&self) -> f64 {
        let peak = self.managers.iter().map(|manager| manager.peak_bytes).max();
        peak.unwrap_or(0) as f64 / f64::from(1 << 20)
    }

    /// One-line summary.
    pub fn line(&self) -> String {
        let lists = match self.lists {
            Lists { answered: 0, failed: 0 } => String::new(),
            Lists { answered, failed } => format!("; {answered} lists, {failed} failed"),
        };
        format!(
            "{:>8} {:>5} workers {:>3} networks {:>6} of {} tasks in {:.2} s: {:.0}/s{lists}",
            self.target,
            self.nodes,
            self.networks,
            self.running,
            self.tasks,
            self.all_seconds,
            self.per_second()
        )
    }

    /// Describes the things that happened in this measurement but must never happen, if there were
    /// any.
    pub fn failure(&self) -> Option<String> {
        let unsettled = self.faults.as_ref().is_some_and(|faults| faults.settled_seconds.is_none());
        let mut found = Vec::new();
        if self.lost_nodes > 0 {
            found.push(format!("healthy workers were down or unknown {} times", self.lost_nodes));
        }
        if self.started_twice > 0 {
            found.push(format!("{} tasks were started twice", self.started_twice));
        }
        if unsettled {
            found.push("the cluster has not settled after the faults".to_owned());
        }
        let Measured { target, round, nodes, tasks, .. } = self;
        (!found.is_empty()).then(|| {
            format!("{target}, round {round}, {nodes} workers, {tasks} tasks: {}", found.join(", "))
        })
    }
}
