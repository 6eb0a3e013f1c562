//! The stop of a service's only task, on real engines.

use std::{env, time::Duration};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::holders::Home;
use crate::docker::machines::machine::{IMAGE, Machine};

/// Notes each signal, and takes longer to stop than the engine would wait before its own signal.
const DATABASE: &str = r#"
  db:
    <<: *all
    stop_signal: USR1
    volumes: ['data:/data']
    command:
      - sh
      - -c
      - |
        trap 'echo signal >> /data/log; end=1' USR1; echo start >> /data/log
        until [ "$$end" ]; do sleep .1; done
        nslookup -type=a db. | grep -q ^Name && echo named >> /data/log
        for step in 1 2 3 4; do sleep 1; done; echo end >> /data/log; exit 3
volumes: {data: {}}"#;
const LOG: &str = "xargs < ../docker/volumes/home_data/_data/log";
const TASKS: &str =
    "skep service ps --format '{{.CurrentState}}{{.Error}}' home_db | cut -d ' ' -f 1 | xargs";

#[tokio::test(flavor = "multi_thread")]
async fn the_task_keeps_its_name_gets_one_signal_and_has_not_failed() {
    let Some(home) = Home::start().await else { return };
    home.save(DATABASE);
    home.sh("skep up --quiet");

    home.sh("skep restart --quiet");

    assert_eq!(home.sh(LOG), "start signal named end start");
    assert_eq!(home.sh(TASKS), "Running Shutdown");

    // Without access to containers, the engine stops it.
    home.0.kill_skepd();
    home.0.start_skepd(&["--container-access", "none"]);
    home.until("skep restart --quiet && echo it-is-restarted", "it-is-restarted");

    assert_eq!(home.sh(LOG), "start signal named end start signal end start");
    assert_eq!(home.sh(TASKS), "Running Shutdown Shutdown");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_is_stopped_in_the_same_way_and_starts_again() {
    let Some(home) = Home::start().await else { return };
    home.save(DATABASE);
    home.sh("skep up --quiet");

    home.sh("skep stop --quiet");
    assert_eq!(home.sh(LOG), "start signal named end");

    home.sh("skep start --quiet");
    assert_eq!(home.sh(LOG), "start signal named end start");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_ignores_its_signal_is_killed_after_its_grace_period() {
    let Some(home) = Home::start().await else { return };
    home.save("\n  db: {<<: *all, stop_signal: TERM, stop_grace_period: 1s}");
    home.sh("skep up --quiet");

    let killed = "killed: it did not stop within its grace period of 1s";
    let warns = |command: &str| home.sh(&format!("skep {command} --quiet 2>&1")).contains(killed);

    assert!(warns("restart"));

    assert_eq!(home.sh("skep service ps --no-trunc --format '{{.Error}}' home_db"), killed);
    assert_eq!(home.sh("docker inspect -f '{{.State.ExitCode}}' $(docker ps -aq -f status=exited -f name=home_db)"), "137");
    assert!(!warns("up"), "it has replaced no task");
    home.save("\n  db: {<<: *all, stop_signal: TERM, stop_grace_period: 1s, environment: [A=1]}");
    assert!(warns("up"));
    assert!(warns("stop"));
    home.sh("skep start --quiet");
    assert!(home.sh("skep down 2>&1").contains(killed));

    // An earlier kill is no news.
    home.sh("skep up --quiet");
    home.save("\n  db: *all");
    assert!(warns("up"));
    assert!(!home.sh("skep down 2>&1").contains("killed"));
}

/// Turns unhealthy at its signal, if it has a health check, and needs 6 of its 9 s to stop.
const SLOW_STOP: &str = "trap 'echo signal; rm -f /tmp/ok' TERM; touch /tmp/ok; \
    while test -e /tmp/ok; do sleep .2; done; for step in 1 2 3 4 5 6; do sleep 1; done; echo end";
const SERVICES: usize = 10;

/// Each round stops ten containers. `SKEP_TEST_SEQUENCES` is the number of rounds.
#[tokio::test(flavor = "multi_thread")]
async fn each_container_gets_one_signal_and_its_time_while_managers_restart() {
    let Some(machines) = Machine::start(3).await else { return };
    machines.iter().for_each(|machine| machine.start_skepd(&[]));
    machines[0].init();
    machines[1..].iter().for_each(|machine| machine.join(&machines[0], "manager"));
    machines[0].sh_until("skep node ls | grep -c 'Ready *Active'", "3");
    for number in 0..SERVICES {
        let check = match number % 3 {
            0 => "--health-cmd 'test -e /tmp/ok' --health-interval 500ms --health-retries 2",
            1 => "--health-cmd 'test -e /tmp/ok' --health-interval 2s --health-retries 6",
            _ => "",
        };
        let options = format!("--detach --no-resolve-image --stop-grace-period 9s {check}");
        machines[0].sh(&format!(
            "skep service create {options} --name s{number} {IMAGE} sh -c \"{SLOW_STOP}\""
        ));
    }

    let rounds = env::var("SKEP_TEST_SEQUENCES").map_or(2, |count| count.parse().unwrap());
    let mut rng = StdRng::seed_from_u64(1);
    for round in 0..rounds {
        let running = "skep service ls --format '{{.Replicas}}' | grep -c 1/1";
        machines[0].sh_until(running, &SERVICES.to_string());
        let list = |machine: &Machine| machine.engine_docker(&["ps", "--quiet"]).unwrap();
        let containers = Vec::from_iter(machines.iter().map(list));

        let leader = machines[0]
            .sh("skep node ls --format '{{.Hostname}} {{.ManagerStatus}}' | grep Leader");
        let is_leader = |machine: &&Machine| leader.starts_with(machine.host().name());
        let target = machines.iter().find(|it| is_leader(it) == (round % 3 != 1)).unwrap();
        let update = "skep service update --detach --no-resolve-image --force";
        machines[0].sh(&format!("skep service ls --quiet | xargs -P {SERVICES} -n 1 {update}"));
        // The fault comes before, at or after the signals.
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..4_000))).await;
        if round % 3 == 2 {
            target.stop_skepd()
        } else {
            target.kill_skepd()
        }
        target.start_skepd(&[]);

        let mut stops = 0;
        for (machine, ids) in machines.iter().zip(&containers) {
            for id in ids.lines() {
                machine.sh_until(
                    &format!("unset DOCKER_HOST; docker inspect -f '{{{{.State.Status}}}}' {id}"),
                    "exited",
                );
                let log = machine.engine_docker(&["logs", id]).unwrap();
                assert_eq!(log, "signal\nend", "round {round}, container {id}");
                stops += 1;
            }
        }
        assert_eq!(stops, SERVICES);
        let updating =
            "skep service ls --quiet | xargs skep service inspect -f '{{.UpdateStatus.State}}'";
        machines[0].sh_until(&format!("{updating} | grep -c completed"), &SERVICES.to_string());
    }
}
