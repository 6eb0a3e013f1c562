//! Docker's commands on the containers of tasks, on real engines.

use super::holders::Home;

/// Writes the number of its run again and again, also for 2 s after its signal. The next task has
/// no delay. The other service keeps the network on the engine.
const DATABASE: &str = r#"
  web: *all
  db:
    <<: *all
    stop_signal: TERM
    volumes: ['data:/data']
    deploy: {restart_policy: {condition: on-failure, delay: 0s}, update_config: {monitor: 100ms}}
    command:
      - sh
      - -c
      - |
        trap 'left=100' TERM; left=-1; run=$$(cat /proc/sys/kernel/random/uuid)
        until [ $$((left -= 1)) = 0 ]; do echo $$run >> /data/log; touch /tmp/started; usleep 20000; done"#;
const VOLUMES: &str = "\nvolumes: {data: {}}";
/// Prints the runs that have written again after another one.
const OVERLAPS: &str = "uniq ../docker/volumes/home_data/_data/log | sort | uniq -d";
const REPLACED: &str = "skep-has-replaced-this-container";
const RUNNING: &str = "docker ps -q -f name=home_db";

/// Waits until one task runs, in another container than `old`, and returns that.
fn wait_for_replacement(home: &Home, old: &str) -> String {
    let count = "skep service ps --format '{{.CurrentState}}' home_db | grep -c ^Running";
    let line = format!("test -z \"$({RUNNING} | grep {old})\"; test $({count}) = 1; echo it runs");
    home.until(&line, "it runs");
    home.until("skep exec db test -e /tmp/started && echo it has started", "it has started");
    home.sh(RUNNING)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_container_is_replaced_before_the_next_one_starts_and_is_no_failure() {
    let Some(home) = Home::start().await else { return };
    home.save(&format!("{DATABASE}{VOLUMES}"));
    home.sh("skep up --quiet");

    let mut container = wait_for_replacement(&home, "none");
    for _ in 0..3 {
        home.sh(&format!("docker restart {container}"));
        container = wait_for_replacement(&home, &container);
    }

    assert_eq!(home.sh(OVERLAPS), "");
    assert_eq!(home.sh("skep ps --format '{{.Verdict}}' db"), "running");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_while_skepd_is_down_is_found_before_the_next_task_starts() {
    let Some(home) = Home::start().await else { return };
    // The stop outlasts the engine's return, whose report would start the next task at once.
    let database = DATABASE.replace("on-failure", "any").replace("left=100", "left=600");
    home.save(&format!("{database}\n    stop_grace_period: 1m{VOLUMES}"));
    home.sh("skep up --quiet");
    let container = wait_for_replacement(&home, "none");

    home.0.kill_skepd();
    home.sh(&format!("docker restart {container}"));
    // After 200 lines it is too old to be killed, and so writes while it stops.
    let lines = "uniq -c ../docker/volumes/home_data/_data/log | awk 'NR == 2 { print $1 }'";
    home.until(&format!("test $({lines}) -gt 200 && echo it is old"), "it is old");
    home.0.start_skepd(&[]);

    wait_for_replacement(&home, &container);
    assert_eq!(home.sh(OVERLAPS), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_by_hand_brings_a_stopped_service_back_and_does_not_disturb_a_running_one() {
    let Some(home) = Home::start().await else { return };
    home.save(&format!("{DATABASE}{VOLUMES}"));
    home.sh("skep up --quiet");
    let first = wait_for_replacement(&home, "none");

    // The exit code is 0, so the restart policy starts no other task.
    home.sh(&format!("docker stop {first}"));
    home.until("skep service ps --format '{{.DesiredState}}' home_db", "Shutdown");
    home.sh(&format!("docker start {first}"));
    let second = wait_for_replacement(&home, &first);

    let networks = "{{range $name, $_ := .NetworkSettings.Networks}}{{$name}} {{end}}";
    home.until(&format!("docker inspect -f '{networks}' {first}"), REPLACED);
    for verb in ["start", "restart"] {
        home.0.refuses(&home.line(&format!("docker {verb} {first}")), 1, REPLACED);
    }
    assert_eq!(home.sh(RUNNING), second);
    assert_eq!(home.sh(OVERLAPS), "");

    // The manual has this way to start it nevertheless. It is killed then.
    home.sh(&format!("docker network disconnect --force {REPLACED} {first}; docker start {first}"));
    assert_eq!(wait_for_replacement(&home, &first), second);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_docker_restart_has_killed_is_shown_as_killed() {
    let Some(home) = Home::start().await else { return };
    home.save("\n  web: *all\n  db: {<<: *all, stop_signal: TERM, stop_grace_period: 1m}");
    home.sh("skep up --quiet");

    home.sh(&format!("docker restart -t 1 $({RUNNING})"));

    home.until("skep service ps --no-trunc --format '{{.Error}}' home_db", "killed: Docker's own");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_is_restarted_before_it_is_healthy_is_replaced_by_one_with_a_name() {
    let Some(home) = Home::start().await else { return };
    let check =
        "healthcheck: {test: [CMD, test, -e, /data/healthy], interval: 200ms, start_period: 1h}";
    home.save(&format!("{DATABASE}\n    {check}{VOLUMES}"));
    home.sh("skep up --quiet --detach");
    home.until(&format!("{OVERLAPS}; echo it has started"), "it has started");
    let container = home.sh(RUNNING);

    home.sh(&format!(
        "docker restart {container}; touch ../docker/volumes/home_data/_data/healthy"
    ));

    wait_for_replacement(&home, &container);
    home.until("skep exec db nslookup -type=a db.", "Name:");
}
