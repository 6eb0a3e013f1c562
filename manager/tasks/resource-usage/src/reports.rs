//! The last report of each node.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use skep_objects::{node::has_no_engine, task::containers::reporter};
use skep_proto::{
    pairing::partner_id,
    skep::{ContainerAccess, KeptData, LocalPort, MachineReport, NodeReport, ResourceUsage},
    swarmkit::{Node, Task},
};
use skep_store::Tables;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

/// The maximum age of a usable report. A node exceeds it after missing three reports, or one if it
/// is idle.
const AGE_MAX: Duration = Duration::from_secs(20);
/// How long a reader waits for the nodes that sample slowly. Old engines need over a second.
const CURRENT_TIMEOUT: Duration = Duration::from_secs(2);
const CURRENT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum number of tasks in a report. No engine runs this many containers.
const TASKS_MAX: usize = 2_000;
/// The volumes that are kept of a report.
const VOLUMES_MAX: usize = 2_000;
/// The maximum number of failing sites in a report. No node reports this many.
const SITES_MAX: usize = 500;
/// The maximum number of overlay failures in a report. No node probes this many targets.
const OVERLAY_FAILURES_MAX: usize = 64;
/// The maximum number of large logs in a report. No node reports this many.
const LOGS_MAX: usize = 10;
/// The maximum length of an ID in a report. No real ID is this long.
const ID_BYTES_MAX: usize = 64;
/// Limits on the ports on one address of a node, and on the texts of each.
const LOCAL_PORTS_MAX: usize = 10_000;
const LOCAL_PORT_BYTES_MAX: usize = 512;
/// The maximum number of foreign writers in a report. Each mount of Compose's containers can be
/// one.
const FOREIGN_WRITERS_MAX: usize = 500;
/// The longest text that is kept of a report.
const TEXT_CHARS_MAX: usize = 300;

/// By the ID of the node that has sent them.
type ByNode<T> = HashMap<Arc<str>, T>;

type Received = (Instant, Arc<NodeReport>);

/// The reports that a manager has received. Cheap to clone.
#[derive(Clone, Default)]
pub struct Reports {
    by_node: Arc<Mutex<ByNode<Received>>>,
    requested: Arc<Notify>,
}

impl Reports {
    /// Replaces the report of a node.
    pub fn put(&self, node_id: Arc<str>, mut report: NodeReport) {
        report.tasks.truncate(TASKS_MAX);
        report.tasks.retain(|task| task.task_id.len() <= ID_BYTES_MAX);
        report.tasks.shrink_to_fit();
        report.tasks.sort_unstable_by(|one, other| one.task_id.cmp(&other.task_id));
        if let Some(reported) = &mut report.volumes {
            reported.volumes.retain(|volume| skep_objects::volumes::is_valid_name(&volume.name));
            reported.volumes.truncate(VOLUMES_MAX);
            for volume in &mut reported.volumes {
                volume.mark.take_if(|mark| mark.id.len() > ID_BYTES_MAX);
            }
            reported.volumes.shrink_to_fit();
            bound_kept(&mut reported.kept);
        }
        if let Some(local) = &mut report.local_ports {
            let texts =
                |port: &LocalPort| port.service_id.len() + port.port.len() + port.error.len();
            local.ports.retain(|port| texts(port) <= LOCAL_PORT_BYTES_MAX);
            local.ports.truncate(LOCAL_PORTS_MAX);
        }
        report.foreign_writers.truncate(FOREIGN_WRITERS_MAX);
        report.foreign_writers.shrink_to_fit();
        for writer in &mut report.foreign_writers {
            for text in [&mut writer.container_name, &mut writer.service_name, &mut writer.data] {
                *text = text.chars().take(TEXT_CHARS_MAX).collect();
            }
        }
        report.anonymous_volumes.retain(|volume| volume.task_id.len() <= ID_BYTES_MAX);
        report.anonymous_volumes.truncate(VOLUMES_MAX);
        report.anonymous_volumes.shrink_to_fit();
        report.exposed_ports = std::mem::take(&mut report.exposed_ports)
            .into_iter()
            .filter(|(task_id, _)| task_id.len() <= ID_BYTES_MAX)
            .take(TASKS_MAX)
            .collect();
        // `skep doctor` puts the present address into a command.
        report.lost_address.take_if(|address| {
            let is_ip = |text: &str| text.parse::<std::net::IpAddr>().is_ok();
            !is_ip(&address.lost) || !(address.present.is_empty() || is_ip(&address.present))
        });
        report.site_failures.retain(|failure| {
            failure.name.len() <= TEXT_CHARS_MAX && failure.service_id.len() <= ID_BYTES_MAX
        });
        report.site_failures.truncate(SITES_MAX);
        report.site_failures.shrink_to_fit();
        if let Some(answering) = &mut report.answering_sites {
            answering.revisions.truncate(TASKS_MAX);
            answering.revisions.shrink_to_fit();
        }
        if let Some(shared) = &mut report.proxy_shared_address {
            for text in [&mut shared.address, &mut shared.detail] {
                *text = text.chars().take(TEXT_CHARS_MAX).collect();
            }
        }
        if let Some(machine) = &mut report.machine {
            let logs = &mut machine.large_logs;
            logs.retain(|log| log.container_name.len().max(log.task_id.len()) <= TEXT_CHARS_MAX);
            logs.truncate(LOGS_MAX);
            logs.shrink_to_fit();
        }
        let obstacles = report.port_obstacle.iter_mut();
        let names = obstacles.flat_map(|found| [&mut found.sysctl, &mut found.sysctl_file]);
        for text in names.chain([&mut report.silent_proxy_address, &mut report.encryption_problem])
        {
            *text = text.chars().take(TEXT_CHARS_MAX).collect();
        }
        if let Some(overlays) = &mut report.overlays {
            let failures = &mut overlays.failures;
            failures.retain(|one| one.node_id.len().max(one.network_id.len()) <= ID_BYTES_MAX);
            failures.truncate(OVERLAY_FAILURES_MAX);
            failures.shrink_to_fit();
        }
        let paths = report.anonymous_volumes.iter_mut().map(|volume| &mut volume.path);
        let disks = report.disk.iter_mut().chain(&mut report.image_disk);
        for text in disks.map(|disk| &mut disk.path).chain(paths).chain([&mut report.problem]) {
            *text = text.chars().take(TEXT_CHARS_MAX).collect();
        }
        self.by_node.lock().insert(node_id, (Instant::now(), Arc::new(report)));
    }

    /// Forgets a node.
    pub fn remove(&self, node_id: &str) {
        self.by_node.lock().remove(node_id);
    }

    /// Asks the nodes that sample slowly to do so every few seconds, for the next minute.
    pub fn request_samples(&self) {
        self.requested.notify_one();
    }

    /// Resolves after [`request_samples`](Self::request_samples). For one caller at a time.
    pub async fn samples_requested(&self) {
        self.requested.notified().await;
    }

    /// Returns the nodes that are sampling at the slow rate.
    pub fn slow_nodes(&self) -> Vec<Arc<str>> {
        let reports = self.by_node.lock();
        let slow = reports.iter().filter(|(_, received)| is_slow(received));
        slow.map(|(node_id, _)| node_id.clone()).collect()
    }

    /// Returns whether the node's latest report says that it samples slowly, as idle nodes do.
    pub fn is_slow(&self, node_id: &str) -> bool {
        self.by_node.lock().get(node_id).is_some_and(is_slow)
    }

    /// Returns the reports like [`samples`](Self::samples), but first asks idle nodes to take new
    /// samples.
    pub async fn current_samples(&self) -> Samples {
        let (mut slow, deadline) = (self.slow_nodes(), Instant::now() + CURRENT_TIMEOUT);
        if !slow.is_empty() {
            self.request_samples();
        }
        while !slow.is_empty() && Instant::now() < deadline {
            sleep(CURRENT_POLL_INTERVAL).await;
            slow.retain(|node_id| self.is_slow(node_id));
        }
        self.samples()
    }

    /// Returns the recent reports. The usage in an idle node's report is up to a minute old.
    pub fn samples(&self) -> Samples {
        let (reports, now) = (self.by_node.lock(), Instant::now());
        let recent = reports.iter().filter(|(_, (received, _))| now - *received <= AGE_MAX);
        Samples(recent.map(|(node_id, (_, report))| (node_id.clone(), report.clone())).collect())
    }
}

fn is_slow((received, report): &Received) -> bool {
    report.samples_slowly && received.elapsed() <= AGE_MAX
}

fn bound_kept(all: &mut Vec<KeptData>) {
    all.retain(|kept| {
        let names = [&kept.name, &kept.id, &kept.docker_volume];
        names.into_iter().all(|name| skep_objects::volumes::is_valid_name(name))
            && kept.node_id.is_empty()
            && kept.hostname.is_empty()
            && kept.service_names.is_empty()
    });
    all.truncate(VOLUMES_MAX);
    all.shrink_to_fit();
}

/// The recent reports at one time. They are read by the tasks in the store, so a node's word counts
/// only for its own tasks.
#[derive(Default)]
pub struct Samples(ByNode<Arc<NodeReport>>);

impl Samples {
    /// Whether no node reports.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the report that covers a node that runs tasks.
    pub fn of_node(&self, node: &Node) -> Option<&NodeReport> {
        self.0.get(reporter(node)).map(|report| &**report)
    }

    /// Returns the latest report of a node's daemon about its machine.
    pub fn of_machine(&self, node: &Node) -> Option<&MachineReport> {
        self.of_node(node)?.machine.as_ref()
    }

    /// Returns the resource usage of a task. Samples from a node whose engine is silent are
    /// ignored, because that node only repeats its last ones.
    pub fn of_task(&self, tables: &Tables, task: &Task) -> Option<ResourceUsage> {
        let report = self.of_node(tables.get_text::<Node>(&task.node_id)?)?;
        let tasks = if report.engine_silent_seconds > 0 { &[][..] } else { &report.tasks };
        tasks[tasks.binary_search_by(|sample| sample.task_id.cmp(&task.id)).ok()?].usage
    }

    /// Returns the port that a task's container exposes, if it exposes exactly one.
    pub fn exposed_port(&self, tables: &Tables, task: &Task) -> Option<u16> {
        let report = self.of_node(tables.get_text::<Node>(&task.node_id)?)?;
        u16::try_from(*report.exposed_ports.get(&task.id)?).ok()
    }

    /// Whether a node repeats earlier samples, because it is idle.
    pub fn is_outdated(&self, node: &Node) -> bool {
        self.of_node(node).is_some_and(|report| report.samples_slowly)
    }

    /// Returns why a node has no usable samples. Unlike [`obstacle`](Self::obstacle), this includes
    /// a node whose engine does not answer.
    pub fn usage_obstacle(&self, node: &Node) -> Option<&str> {
        let is_silent = self.of_node(node).is_some_and(|report| report.engine_silent_seconds > 0);
        let silence = "its Docker Engine does not answer; run 'skep doctor'";
        self.obstacle(node).or(is_silent.then_some(silence))
    }

    /// Returns why a node has no samples and what to do, or `None` if there is no problem.
    pub fn obstacle(&self, node: &Node) -> Option<&str> {
        match self.of_node(node) {
            Some(report) if report.access() == ContainerAccess::None => {
                Some("turned off by --container-access of skepd there")
            }
            Some(report) => Some(report.problem.as_str()).filter(|problem| !problem.is_empty()),
            None => Some(why_unlinked(node)),
        }
    }
}

/// Returns why a node has no link to this manager, and what to do.
pub fn why_unlinked(node: &Node) -> &'static str {
    if partner_id(node).is_some() || has_no_engine(node.description.as_ref()) {
        "skepd there is not connected to this manager; check that it runs, is up to date, and can reach this manager"
    } else {
        "there is no skepd beside the engine; install it, and run the command from 'skep swarm join-token worker' there"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_reader_waits_for_the_samples_of_idle_nodes_but_not_for_long() {
        let reports = Reports::default();
        let put = |samples_slowly| {
            reports.put("idle".into(), NodeReport { samples_slowly, ..Default::default() });
        };
        let waited = async || {
            let started = Instant::now();
            reports.current_samples().await;
            started.elapsed()
        };
        put(true);
        let node = async {
            reports.samples_requested().await;
            put(false);
        };
        assert_eq!(tokio::join!(waited(), node).0, CURRENT_POLL_INTERVAL);
        assert_eq!(waited().await, Duration::ZERO);
        put(true);
        assert_eq!(waited().await, CURRENT_TIMEOUT);
    }
}
