//! Prometheus metrics of a daemon, collected on request, so that an idle daemon spends nothing.
//! Metrics that SwarmKit has keep its names; ours begin with `skep_`.

use std::{fmt::Write as _, time::UNIX_EPOCH};

use prometheus_client::{
    encoding::{EncodeLabelSet, text::encode},
    metrics::{counter::Counter, family::Family, gauge::Gauge, info::Info},
    registry::Registry,
};
use skep_allocator::AllocatorStatus;
use skep_backups::state::ScheduleState;
use skep_diagnosis::certificates::root_end;
use skep_logging::failures;
use skep_proto::{
    skep::GetRaftStatusResponse,
    swarmkit::{Config, Network, Secret, Service, Task, TaskState, node_status},
};
use skep_store::Tables;

use crate::{
    daemon::{Daemon, State},
    leader::LeaderServices,
};

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ByState {
    state: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ByPeer {
    node_id: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ByNetwork {
    network: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ByActivity {
    activity: String,
}

/// Renders all metrics of the daemon as OpenMetrics.
pub fn render(daemon: &Daemon) -> String {
    let mut registry = Registry::default();
    register(&mut registry, daemon);
    text(&registry)
}

/// Renders only the metrics of a manager, as OpenMetrics.
pub fn render_manager(
    status: &GetRaftStatusResponse,
    tables: &Tables,
    services: &LeaderServices,
) -> String {
    let mut registry = Registry::default();
    register_manager(&mut registry, status, tables, services);
    text(&registry)
}

fn text(registry: &Registry) -> String {
    let mut text = String::new();
    if encode(&mut text, registry).is_err() {
        // Writing to a string cannot fail, so this would be a bug worth seeing in the monitoring.
        let _ = writeln!(text, "# metrics could not be encoded");
    }
    text
}

fn gauge(registry: &mut Registry, name: &str, help: &str, value: u64) {
    let gauge = Gauge::<i64>::default();
    gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
    registry.register(name, help, gauge);
}

fn register(registry: &mut Registry, daemon: &Daemon) {
    let state = daemon.state();
    let states = Family::<ByState, Gauge>::default();
    for name in ["inactive", "pending", "active", "clone", "locked", "error"] {
        let labels = ByState { state: name.to_owned() };
        states.get_or_create(&labels).set(i64::from(name == state.name()));
    }
    registry.register("skep_daemon_state", "1 for the state that the daemon is in", states);

    let failing = Family::<ByActivity, Gauge>::default();
    for failure in failures::current() {
        failing.get_or_create(&ByActivity { activity: failure.activity }).set(1);
    }
    registry.register(
        "skep_daemon_failing",
        "1 for each background activity that keeps failing",
        failing,
    );
    let State::Active(node) = state else { return };

    let identity = node.identity();
    let info = vec![
        ("swarm_id", identity.cluster_id.to_string()),
        ("node_id", identity.node_id.to_string()),
    ];
    registry.register("swarm_node", "The node that this is", Info::new(info));
    let not_after = node.certificate_not_after();
    gauge(
        registry,
        "skep_node_certificate_not_after_seconds",
        "When the node's certificate ends, in seconds since 1970",
        not_after,
    );

    let manager = node.manager();
    gauge(
        registry,
        "swarm_node_manager",
        "1 while the node is a manager",
        u64::from(manager.is_some()),
    );
    let Some(manager) = manager else { return };

    let (status, view) = (manager.raft_status(), manager.view());
    register_manager(registry, &status, &view, manager.leader_services());
    manager.diagnosis().finding_metrics().register(registry);
    let refused = Counter::<u64>::default();
    refused.inc_by(manager.refused_calls());
    registry.register(
        "skep_node_refused_calls",
        "Calls of nodes that were not authorized",
        refused,
    );
    backups(registry, daemon.schedule_status().get());
}

fn register_manager(
    registry: &mut Registry,
    status: &GetRaftStatusResponse,
    tables: &Tables,
    services: &LeaderServices,
) {
    raft(registry, status);
    objects(registry, tables);
    skep_rpc_workloads::workloads::register_metrics(registry, tables);

    // Request new samples now, so that the next scrape has them.
    services.reports.request_samples();
    skep_rpc_node_calls::usage::register_metrics(registry, tables, &services.reports.samples());
    let now = services.https.now();
    skep_rpc_data::volumes::register_metrics(registry, tables, &services.reports.samples(), now);
    skep_rpc_workloads::https::register_metrics(registry, tables, now);

    let (nodes, calls) = services.links.counts();
    gauge(
        registry,
        "skep_linked_nodes",
        "Nodes whose skepd has a link to this manager",
        nodes as u64,
    );
    gauge(
        registry,
        "skep_container_calls",
        "Open calls to containers through this manager",
        calls as u64,
    );

    if let Some(Ok(end)) = skep_objects::cluster::get(tables).map(|cluster| root_end(cluster)) {
        let seconds = end.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        gauge(
            registry,
            "skep_root_certificate_not_after_seconds",
            "When the root certificate expires, in seconds since 1970",
            seconds,
        );
    }

    services.dispatcher.metrics().register(registry);
    let sessions = services.dispatcher.session_count() as u64;
    gauge(registry, "skep_dispatcher_sessions", "Nodes in session with this manager", sessions);

    let findings = services.allocator.findings();
    let help = "Networks, addresses and ports that did not agree when this manager began to lead";
    gauge(registry, "skep_allocator_findings", help, findings);
    addresses(registry, &services.allocator, tables);
    let readers = services.logs.subscription_count() as u64;
    gauge(registry, "skep_log_subscriptions", "Clients that read logs of tasks", readers);
}

fn backups(registry: &mut Registry, schedule: ScheduleState) {
    let newest = schedule.newest.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let rows = [
        (
            "skep_backup_interval_seconds",
            "Time between two backups; 0 without a schedule",
            schedule.every.as_secs(),
        ),
        (
            "skep_backup_newest_seconds",
            "When the newest backup was made, in seconds since 1970; 0 without one",
            newest.unwrap_or_default().as_secs(),
        ),
        ("skep_backup_newest_bytes", "Size of the newest backup", schedule.newest_bytes),
    ];
    for (name, help, value) in rows {
        gauge(registry, name, help, value);
    }
    let failures = Counter::<u64>::default();
    failures.inc_by(schedule.failures);
    registry.register("skep_backup_failures", "Backups that failed", failures);
}

/// Registers the address usage of networks, which only the leader knows.
fn addresses(registry: &mut Registry, allocator: &AllocatorStatus, tables: &Tables) {
    let size = Family::<ByNetwork, Gauge>::default();
    let free = Family::<ByNetwork, Gauge>::default();
    let clamped = |count: u128| i64::try_from(count).unwrap_or(i64::MAX);
    for network in allocator.networks(tables) {
        let labels = ByNetwork { network: network.name };
        size.get_or_create(&labels).set(clamped(network.total));
        free.get_or_create(&labels).set(clamped(network.free));
    }
    registry.register("skep_network_addresses", "Addresses that a network can allocate", size);
    registry.register("skep_network_addresses_free", "Those that are free", free);
    let waiting = allocator.waiting_nodes_total() as u64;
    let help = "Nodes that wait for an address in a network";
    gauge(registry, "skep_network_waiting_nodes", help, waiting);
}

fn raft(registry: &mut Registry, status: &GetRaftStatusResponse) {
    let leads = u64::from(status.serving_writes);
    gauge(registry, "swarm_manager_leader", "1 while this manager leads", leads);
    let rows: [(&str, &str, u64); 9] = [
        ("skep_raft_term", "Raft's term", status.term),
        ("skep_raft_commit_index", "Highest committed entry", status.commit_index),
        ("skep_raft_applied_index", "Highest applied entry", status.applied_index),
        ("skep_raft_last_index", "Last entry of the log", status.last_index),
        ("skep_raft_snapshot_index", "What the newest snapshot includes", status.snapshot_index),
        ("skep_raft_log_bytes", "Size of the log on disk", status.log_bytes),
        ("skep_raft_snapshot_bytes", "Size of the newest snapshot on disk", status.snapshot_bytes),
        ("skep_raft_members", "Members of the raft group", status.members.len() as u64),
        (
            "skep_raft_has_leader",
            "1 while this manager knows a leader",
            u64::from(status.leader_raft_id != 0),
        ),
    ];
    for (name, help, value) in rows {
        gauge(registry, name, help, value);
    }

    if let Some(count) = status.tolerated_failures {
        let help = "How many more managers may fail before the quorum is lost; only on the leader";
        gauge(registry, "skep_raft_tolerated_failures", help, count.into());
    }

    let reachable = Family::<ByPeer, Gauge>::default();
    let lag = Family::<ByPeer, Gauge>::default();
    for member in &status.members {
        let labels = ByPeer { node_id: member.node_id.clone() };
        reachable.get_or_create(&labels).set(i64::from(member.reachable));
        if status.serving_writes {
            lag.get_or_create(&labels).set(i64::try_from(member.lag_entries).unwrap_or(i64::MAX));
        }
    }
    registry.register(
        "skep_raft_peer_reachable",
        "1 while the member answers; on the leader, and stores new entries",
        reachable,
    );
    registry.register(
        "skep_raft_peer_lag_entries",
        "Entries that the member lacks; only on the leader",
        lag,
    );
}

fn objects(registry: &mut Registry, tables: &Tables) {
    let nodes = Family::<ByState, Gauge>::default();
    for state in ["unknown", "down", "ready", "disconnected"] {
        nodes.get_or_create(&ByState { state: state.to_owned() }).set(0);
    }
    for node in skep_objects::node::machines(tables) {
        let state = node.status.as_ref().map(|status| status.state()).unwrap_or_default();
        let state = match state {
            node_status::State::Unknown => "unknown",
            node_status::State::Down => "down",
            node_status::State::Ready => "ready",
            node_status::State::Disconnected => "disconnected",
        };
        nodes.get_or_create(&ByState { state: state.to_owned() }).inc();
    }
    registry.register("swarm_manager_nodes", "Nodes by state", nodes);

    let tasks = Family::<ByState, Gauge>::default();
    for task in tables.all::<Task>() {
        let state = task.status.as_ref().map_or(TaskState::New, |status| status.state());
        let state = state.as_str_name().to_lowercase();
        tasks.get_or_create(&ByState { state }).inc();
    }
    registry.register("swarm_manager_tasks_total", "Tasks by state", tasks);

    let rows = [
        ("swarm_manager_services_total", "Services", tables.count::<Service>()),
        ("swarm_manager_networks_total", "Networks", tables.count::<Network>()),
        ("swarm_manager_secrets_total", "Secrets", tables.count::<Secret>()),
        ("swarm_manager_configs_total", "Configs", tables.count::<Config>()),
    ];
    for (name, help, count) in rows {
        gauge(registry, name, help, count as u64);
    }
}
