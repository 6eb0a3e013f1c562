//! The stop of a service's only task, on real engines.

use super::holders::Home;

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

    home.sh("skep restart --quiet --wait 60s");

    assert_eq!(home.sh(TASKS), "Running Shutdown");
    assert_eq!(home.sh("docker inspect -f '{{.State.ExitCode}}' $(docker ps -aq -f status=exited -f name=home_db)"), "137");
}
