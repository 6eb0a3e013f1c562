//! The checks of `skep doctor`, as pure functions of the managers' reports and the stored objects.
//!
//! Each check reports its findings, or that nothing is wrong. A check that does not apply reports
//! nothing.

#![forbid(unsafe_code)]

mod access;
mod actions;
mod addresses;
mod anonymous_volumes;
mod backups;
mod certificates;
mod clocks;
mod clones;
mod connections;
mod deployments;
mod encryption;
mod engine_versions;
mod failures;
mod foreign_writers;
mod guests;
mod health;
mod https;
mod image_updates;
mod images;
mod ipvs;
mod local_ports;
mod machines;
mod managers;
mod metrics;
mod name_conflicts;
mod networks;
mod node_disks;
mod nodes;
mod notifications;
mod objects;
mod old_daemons;
mod overlays;
mod pairs;
mod paused_tasks;
mod planned_stops;
mod plugins;
mod proxies;
mod published_ports;
mod reboots;
mod recipients;
mod restarts;
mod rollouts;
mod safe_advice;
#[cfg(test)]
mod sample_swarm;
#[cfg(test)]
mod samples;
mod services;
mod site_health;
mod sites;
mod socket_mounts;
mod subnets;
mod task_names;
mod verdicts;
mod volumes;
mod workloads;

use std::time::SystemTime;

use skep_diagnosis::{Finding, Id, Severity, title};
use skep_proto::{
    skep::{DiagnosisManager, DiagnosisReport},
    swarmkit::Cluster,
};
use skep_store::Tables;

pub use self::{
    health::service_health,
    managers::count_voters,
    metrics::FindingMetrics,
    notifications::for_notifications,
    site_health::health_with_sites,
    verdicts::{mark_as_unknown, verdicts},
};

/// The findings that each check lists.
const LISTED_MAX: usize = 50;

/// The input of the checks.
pub struct Facts<'a> {
    /// The current time, by the clock of the manager that is asked.
    pub now: SystemTime,
    /// All managers, with their reports. A daemon without a manager has its own only.
    pub managers: &'a [DiagnosisManager],
    /// The objects of the swarm, as far as the manager that is asked knows them.
    pub tables: Option<&'a Tables>,
    /// The resource usage and other data that the nodes have reported to the manager that is asked.
    pub samples: Option<&'a skep_resource_usage::Samples>,
}

type Check = fn(&Facts<'_>) -> Vec<Finding>;

/// In the order in which findings of the same severity are printed.
const CHECKS: &[Check] = &[
    clones::clones,
    addresses::lost,
    old_daemons::old_daemons,
    managers::quorum,
    managers::unreachable,
    managers::stalled,
    failures::failures,
    recipients::refused,
    managers::versions,
    connections::ports,
    clocks::clocks,
    certificates::nodes,
    certificates::root,
    certificates::keys,
    machines::disks,
    machines::open_files,
    machines::memory,
    nodes::nodes,
    reboots::rounds,
    reboots::needed,
    image_updates::stopped,
    image_updates::outdated,
    images::lost,
    foreign_writers::foreign_writers,
    paused_tasks::paused,
    node_disks::disks,
    node_disks::large_logs,
    node_disks::cleanup,
    pairs::engines,
    pairs::demoted_engines,
    pairs::daemons,
    pairs::placed_as_workers,
    pairs::mixed_managers,
    engine_versions::known_faults,
    overlays::overlays,
    overlays::encryption,
    ipvs::missing,
    encryption::plain_traffic,
    networks::addresses,
    subnets::overlaps,
    name_conflicts::name_conflicts,
    task_names::unnamed_tasks,
    services::replicas,
    services::waiting_jobs,
    verdicts::stopped_services,
    deployments::failed_deployments,
    rollouts::paused_updates,
    rollouts::blocked_updates,
    rollouts::rolled_back_updates,
    restarts::failing_tasks,
    restarts::first_failures,
    guests::without_owner,
    workloads::sticky_slots,
    workloads::canaries,
    workloads::scheduled_jobs,
    workloads::failed_jobs,
    workloads::autoscaling,
    workloads::specs,
    volumes::volumes,
    backups::backups,
    anonymous_volumes::anonymous_volumes,
    plugins::missing,
    plugins::cluster_volumes,
    https::host_names,
    https::routes,
    published_ports::published_ports,
    local_ports::closed_ports,
    sites::sites,
    proxies::options,
    proxies::shared_addresses,
    proxies::routers,
    socket_mounts::sockets,
    access::admin_sockets,
    access::withdrawn_exceptions,
    access::credentials,
];

/// Everything that the checks find, the worst first.
pub fn findings(facts: &Facts<'_>) -> Vec<Finding> {
    let mut found: Vec<Finding> = CHECKS.iter().flat_map(|check| check(facts)).collect();
    if count_voters(facts).is_some_and(|quorum| !quorum.has_leader) {
        found.iter_mut().for_each(mark_as_last_known);
    }
    found.sort_by_key(|finding| finding.severity);
    found
}

/// Without a leader, no status of a node or a task is stored. So a good one proves nothing.
fn mark_as_last_known(finding: &mut Finding) {
    if finding.severity == Severity::Fine && [Id::Nodes, Id::ServiceReplicas].contains(&finding.id)
    {
        finding.severity = Severity::Unchecked;
        finding.title = match finding.id {
            Id::Nodes => title!("the state of the nodes may be out of date"),
            _ => title!("the state of the services may be out of date"),
        };
        finding.detail = format!("when the swarm last had a leader: {}", finding.detail);
    }
}

/// Describes the first problem, in words that stay the same while it lasts.
pub fn first_problem(facts: &Facts<'_>) -> Option<String> {
    let problem = findings(facts).into_iter().find(Finding::is_problem)?;
    let title = problem.title.as_str();
    Some(match problem.objects.first() {
        Some(object) => format!("{}: {title}", object.name),
        None => title.to_owned(),
    })
}

impl<'a> Facts<'a> {
    /// Returns the managers that have sent a report, each with its report.
    fn reports(&self) -> impl Iterator<Item = (&'a DiagnosisManager, &'a DiagnosisReport)> {
        self.managers.iter().filter_map(|manager| Some((manager, manager.report.as_ref()?)))
    }

    /// Returns whether any manager's report includes a raft status.
    fn has_group(&self) -> bool {
        self.reports().any(|(_, report)| report.raft.is_some())
    }

    fn cluster(&self) -> Option<&'a Cluster> {
        skep_objects::cluster::get(self.tables?).map(|cluster| &**cluster)
    }
}

/// Returns the name of a manager in findings.
fn name(manager: &DiagnosisManager) -> &str {
    let names = [&manager.hostname, &manager.node_id];
    names.into_iter().find(|name| !name.is_empty()).map_or("this machine", String::as_str)
}
