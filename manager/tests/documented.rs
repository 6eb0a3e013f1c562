//! Checks the documentation of the daemon: skepd.md must have every option of `skepd`, metrics.md
//! exactly the served metrics, and alerts and dashboard may use no others.

use std::{collections::BTreeSet, path::Path};

use clap::CommandFactory as _;
use skep_ca::Clock;
use skep_manager::options::Options;
use skep_node::{
    config::Config,
    control_socket,
    daemon::{Daemon, InitOptions, State},
    metrics,
};
use skep_proto::swarmkit::node_spec;
use skep_testkit::reference;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

fn document(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The words of `text` that look like metric names.
fn metric_names(text: &str) -> BTreeSet<String> {
    let is_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let prefixes = [
        "skep_allocator_",
        "skep_backup_",
        "skep_daemon_",
        "skep_dispatcher_",
        "skep_finding",
        "skep_log_",
        "skep_raft_",
        "skep_root_",
        "skep_service_",
        "skep_node_",
        "swarm_dispatcher_",
        "swarm_manager",
        "swarm_node",
        "swarm_raft",
    ];
    text.split(|c| !is_name(c))
        .filter(|word| prefixes.iter().any(|prefix| word.starts_with(prefix)))
        .map(str::to_owned)
        .collect()
}

/// The metric of a line: a histogram has lines with three names.
fn family(name: &str) -> &str {
    let suffixes = ["_bucket", "_sum", "_count"];
    suffixes.iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name)
}

/// The names in the first column of the table.
fn documented_metrics() -> BTreeSet<String> {
    let page = document("docs/reference/metrics.md");
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('`'));
    // The other names are those of labels.
    rows.filter(|(name, _)| name.contains('_')).map(|(name, _)| name.to_owned()).collect()
}

#[test]
fn the_reference_page_is_current() {
    let mut command = Options::command();
    command.build();
    reference::assert_current("skepd.md", &reference::with_subcommands(&command, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_served_metric_is_documented() {
    let folder = tempfile::tempdir().unwrap();
    let config = Config {
        state_dir: folder.path().join("state"),
        listen: Some("127.0.0.1:0".parse().unwrap()),
        advertise: None,
        control: folder.path().join("control.sock"),
        metrics: None,
        hostname: "manager-1".into(),
        availability: node_spec::Availability::Active,
        unlock_key_file: None,
        force_new_cluster: false,
        engine: Default::default(),
        backups: Default::default(),
        reserves_disk_space: false,
        address: Default::default(),
    };
    let shutdown = CancellationToken::new();
    let socket = control_socket::bind(&config.control).unwrap();
    let (daemon, actor) = Daemon::start(config, Clock::system(), shutdown.clone()).unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(actor);
    tasks.spawn(control_socket::serve(socket, daemon.clone(), shutdown.clone()));
    let mut state = daemon.watch_state();
    let inactive = state.wait_for(|state| matches!(state, State::Inactive { .. })).await;
    drop(inactive.unwrap());
    daemon.init(InitOptions::default()).await.unwrap();

    let text = metrics::render(&daemon);
    let served: BTreeSet<String> = text
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split(['{', ' ']).next())
        .map(family)
        .map(str::to_owned)
        .collect();
    shutdown.cancel();
    while tasks.join_next().await.is_some() {}

    let documented = documented_metrics();
    assert!(served.len() > 10, "{text}");
    let undocumented: Vec<_> = served.difference(&documented).collect();
    assert!(undocumented.is_empty(), "docs/reference/metrics.md does not explain {undocumented:?}");
    // Without tasks there is no line for them; the suffix of an info metric is added when it is
    // written.
    let code = concat!(
        include_str!("../node/src/metrics.rs"),
        include_str!("../health/doctor/src/metrics.rs"),
        include_str!("../rpc/workloads/src/workloads/metrics.rs"),
        include_str!("../rpc/node-calls/src/usage/metrics.rs"),
        include_str!("../rpc/workloads/src/https/metrics.rs"),
        include_str!("../rpc/data/src/volumes/metrics.rs")
    );
    let stale: Vec<_> = documented
        .difference(&served)
        .filter(|name| !code.contains(&format!("\"{}\"", name.trim_end_matches("_info"))))
        .collect();
    assert!(stale.is_empty(), "docs/reference/metrics.md explains what is not served: {stale:?}");
}

#[test]
fn alerts_and_dashboard_use_metrics_that_exist() {
    let documented = documented_metrics();
    for name in ["deploy/monitoring/alerts.yaml", "deploy/monitoring/dashboard.json"] {
        let used = metric_names(&document(name));
        assert!(used.len() > 5, "{name}: {used:?}");
        let unknown: Vec<_> = used.difference(&documented).collect();
        assert!(
            unknown.is_empty(),
            "{name} uses {unknown:?}, which docs/reference/metrics.md does not know"
        );
    }
    let dashboard: serde_json::Value =
        serde_json::from_str(&document("deploy/monitoring/dashboard.json")).unwrap();
    assert!(dashboard["panels"].as_array().is_some_and(|panels| !panels.is_empty()));
}

#[test]
fn alerts_fire_when_no_manager_answers() {
    let alerts = document("deploy/monitoring/alerts.yaml");
    for expression in ["up{job=\"skep\"} == 0", "absent(swarm_manager_leader{job=\"skep\"})"] {
        assert!(alerts.contains(expression), "{expression}");
    }
    // The scrape configuration must use the job name of the alerts.
    assert!(document("docs/operations/notifications.md").contains("job_name: skep\n"));
}

/// A large cluster with small changes takes a snapshot when its log has grown by a part of the last
/// one.
#[test]
fn the_alert_for_missing_snapshots_compares_log_and_snapshot() {
    let alerts = document("deploy/monitoring/alerts.yaml");
    let (_, rule) = alerts.split_once("alert: SkepNoSnapshots").unwrap();
    let (expression, _) = rule.split_once("for:").unwrap();
    let used = metric_names(expression);
    for name in ["skep_raft_log_bytes", "skep_raft_snapshot_bytes"] {
        assert!(used.contains(name), "{name}: {used:?}");
    }
}

#[test]
fn the_ports_to_open_are_named_where_deployments_are_explained() {
    let page = document("docs/start/install.md");
    let missing = ["2377", "7946", "4789"].map(|port| (!page.contains(port)).then_some(port));
    assert_eq!(missing, [None; 3]);
}
