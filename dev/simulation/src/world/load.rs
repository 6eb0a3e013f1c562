//! The load on the autoscaled service: high at first and then low, shared by its tasks, and noisy.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use rand::RngExt as _;
use skep_agent::fleet::Worker;
use skep_proto::{skep::ResourceUsage, swarmkit::TaskState};
use tokio::time::Instant;

/// The name of the service.
pub const SERVICE: &str = "autoscaled";
/// In CPUs, for the whole service. Each task should take one.
const HIGH: f64 = 5.0;
const LOW: f64 = 1.5;
const HIGH_DURATION: Duration = Duration::from_secs(200);
/// Each sample is off by up to this share, far more than the autoscaler's tolerance.
const NOISE: f64 = 0.25;

/// The running tasks of the service, by worker.
#[derive(Clone, Default)]
pub struct Load(Arc<Mutex<BTreeMap<String, usize>>>);

impl Load {
    /// Has a worker report its part. Never returns.
    pub fn report(self, worker: &Worker) -> impl Future<Output = ()> + use<> {
        let (node, started) = (worker.node().clone(), Instant::now());
        worker.report_usage(rand::random(), move |task| {
            let tasks = node.tasks().into_iter().filter(|(task, state)| {
                task.service_name == SERVICE && *state == TaskState::Running
            });
            let mut running = self.0.lock();
            running.insert(node.id().to_owned(), tasks.count());
            let total = if started.elapsed() < HIGH_DURATION { HIGH } else { LOW };
            let share = total / running.values().sum::<usize>().max(1) as f64
                * rand::rng().random_range(1.0 - NOISE..1.0 + NOISE);
            ResourceUsage {
                nano_cpus: if task.service_name == SERVICE { (share * 1e9) as u64 } else { 0 },
                ..Default::default()
            }
        })
    }
}
