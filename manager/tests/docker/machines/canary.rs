//! A bad canary stays within its share while leaders are killed and old tasks crash, until a real
//! Prometheus aborts it.

use std::collections::BTreeSet;

use skep_testkit::{
    docker_hosts::HostProcess,
    requirements::{missing, skipped},
};

use super::machine::{IMAGE, Machine, SKEP_SOCKET, eventually, wait_for_output};

/// Serves the metric `errors`, with the value of the variable.
const SERVER: &str = "echo errors $ERRORS > /tmp/metrics; exec httpd -f -p 8080 -h /tmp";

const PROMETHEUS: &str = "
global: { scrape_interval: 1s }
scrape_configs:
  - job_name: tasks
    dockerswarm_sd_configs: [{ host: 'unix://SOCKET', role: tasks, refresh_interval: 1s }]
    relabel_configs:
      - { source_labels: [__meta_dockerswarm_task_id], target_label: task }
";

/// The containers of a version, with their machines; with `all` also those that have stopped.
fn containers<'m>(machines: &'m [Machine], version: &str, all: bool) -> Vec<(&'m Machine, String)> {
    let on = |machine: &'m Machine| {
        let found = machine.host().containers(&format!("version={version}"), all).unwrap();
        found.into_iter().map(move |container| (machine, container.id().to_owned()))
    };
    machines.iter().flat_map(on).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_canary_keeps_its_share_until_prometheus_aborts_it() {
    if skipped(missing("a canary with Prometheus", &["prometheus"])) {
        return;
    }
    let Some(machines) = Machine::start(3).await else { return };
    let first = &machines[0];
    machines.iter().for_each(|machine| machine.start_skepd(&[]));
    first.init();
    machines[1..].iter().for_each(|machine| machine.join(first, "manager"));
    let skep = |arguments: &[&str]| eventually(arguments[1], || first.skep(arguments));
    let message =
        || first.skep(&["service", "inspect", "--format={{.UpdateStatus.Message}}", "web"]);

    let mut create = vec![
        "service",
        "create",
        "--quiet",
        "--name=web",
        "--replicas=4",
        "--publish=mode=host,target=8080",
    ];
    create.extend([
        "--env=ERRORS=0",
        "--container-label=version=good",
        "--stop-signal=SIGKILL",
        "--restart-delay=100ms",
    ]);
    create.extend([
        "--update-monitor=1s",
        "--rollback-monitor=1s",
        "--canary=25%",
        "--canary-promote-after=1s",
        "--canary-max=0",
    ]);
    skep(
        &[&create[..], &["--canary-query=errors{task=~\"{{tasks}}\"}", IMAGE, "sh", "-c", SERVER]]
            .concat(),
    );
    skep(&[
        "service",
        "update",
        "--detach",
        "--env-add=ERRORS=1",
        "--container-label-add=version=bad",
        "web",
    ]);
    let holds = "canary step 1 of 1: 1 canary runs; the query has no data: set 'skep swarm update --prometheus-url'";
    wait_for_output(holds, message);

    let mut ever_bad = BTreeSet::new();
    let mut wait_for_good = |count: usize, killed: &[(&Machine, String)]| {
        eventually("the stable tasks", || {
            ever_bad.extend(containers(&machines, "bad", true).into_iter().map(|(_, id)| id));
            let mut good = containers(&machines, "good", false);
            good.retain(|(_, id)| killed.iter().all(|(_, killed)| killed != id));
            if good.len() == count { Ok(()) } else { Err(good.len()) }
        });
    };
    for _ in 0..3 {
        let nodes = skep(&["node", "ls", "--format={{.Hostname}} {{.ManagerStatus}}"]);
        let leads = |machine: &&Machine| {
            nodes.lines().any(|line| line == format!("{} Leader", machine.host().name()))
        };
        let (leader, old) =
            (machines.iter().find(leads).unwrap(), containers(&machines, "good", false));
        leader.kill_skepd();
        old.iter().for_each(|(machine, id)| drop(machine.engine_docker(&["kill", id]).unwrap()));
        leader.start_skepd(&[]);
        wait_for_good(3, &old);
    }
    wait_for_output(holds, message);

    std::fs::write(
        first.host().lib_dir().join("prometheus.yml"),
        PROMETHEUS.replace("SOCKET", SKEP_SOCKET),
    )
    .unwrap();
    let mut command = first.host().command("prometheus");
    command.args(["--config.file=/var/lib/prometheus.yml", "--storage.tsdb.path=/var/lib/samples"]);
    let _prometheus =
        HostProcess::spawn(&mut command, &first.skepd_log().with_file_name("prometheus.log"))
            .unwrap();
    skep(&["swarm", "update", &format!("--prometheus-url=http://{}:9090", first.host().addr())]);
    wait_for_good(4, &[]);
    wait_for_output(
        "rollback completed; canary aborted: the query returned 1, which is above 0",
        message,
    );
    assert_eq!(ever_bad.len(), 1);
}
