//! A project after its first day: an upgrade of Skep, a stopped server, slow starts, and `down`.

use std::fs;

use skep_testkit::released::release;

use crate::docker::machines::machine::{IMAGE, Machine};

const UP: &str = "cd shop && skep up --quiet --pull never";
const CONTAINERS: &str = "env -u DOCKER_HOST docker ps --quiet";

fn save(machine: &Machine, more: &str) {
    let file = format!(
        "x-all: &all
  image: {IMAGE}
  command: [sh, -c, 'trap \"exit 0\" TERM; sleep 9999 & wait; exit 0']
  deploy: {{endpoint_mode: dnsrr, update_config: {{monitor: 100ms}}}}
services:
  app:
    <<: *all
    volumes: [./data:/data, ./conf:/etc/app, './large:/large:ro']
    healthcheck: {{test: [CMD, 'true', app], interval: 1s}}
    secrets: [key]
{more}
secrets: {{key: {{file: key}}}}"
    );
    fs::write(machine.host().lib_dir().join("shop/compose.yaml"), file).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_of_a_released_version_keeps_its_containers_and_gets_its_changes() {
    let Some(release) = release("77de5bd") else { return };
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    let inside = |line: &str| machine.sh(&format!("skep exec shop_app sh -c '{line}'"));
    let wait_for_reports = || machine.sh_until("skep volume ls 2>&1 | grep -c Warning", "0");
    machine.start_release(&release);
    machine.init();
    wait_for_reports();
    machine.sh("mkdir -p shop/{data,conf,large} && cd shop && echo old | tee key {data,conf,large}/a && chmod 600 key");
    save(machine, "");
    machine.sh(&format!("{UP} --seed ./large"));
    inside("echo rows > /data/a");
    let before = machine.sh(CONTAINERS);

    machine.stop_skepd();
    machine.start_skepd(&[]);
    wait_for_reports();
    machine.sh("echo edited > shop/large/a");
    machine.refuses(UP, 1, "add --replace ./large/a");
    machine.sh("echo old > shop/large/a");
    let (name, said) = (inside("hostname"), machine.sh(UP));
    assert!(said.contains("./data is data") && !said.contains("--replace ./data"), "{said}");
    assert_eq!(machine.sh(UP), "");
    assert_eq!(machine.sh(CONTAINERS), before);

    machine.sh("echo new | tee shop/{data,conf,large}/a");
    machine.sh(UP);
    let shown = "cat /data/a /etc/app/a /large/a; hostname";
    assert_eq!(inside(shown), format!("rows\nnew\nnew\n{name}"));

    save(machine, "    pre_start: [{command: 'false'}]");
    machine.refuses(
        &format!("echo newest > shop/large/a && {UP}"),
        3,
        "has its earlier files again",
    );
    assert_eq!(inside("cat /large/a"), "new");

    // Without its start period, the engine would kill it after a second.
    let slow = "  slow: {<<: *all, command: [sh, -c, 'sleep 4; exec httpd -f'], stop_signal: KILL, \
                healthcheck: {test: [CMD, nc, slow, '80', -e, 'true'], interval: 500ms, retries: 1}}";
    save(machine, slow);
    machine.sh(UP);
    assert_eq!(machine.sh("skep service ps --quiet shop_slow | wc -l"), "1");

    machine.sh(&format!("env -u DOCKER_HOST docker exec $({CONTAINERS} -f name=shop_app) sh -c 'kill $(pidof sleep); sleep 1' || true"));
    // A task that has been healthy for long enough has a successor at once.
    machine.sh_until("skep service ps --format '{{.CurrentState}}' shop_app", "Complete");
    machine.sh(UP);
    assert_eq!(inside("cat /data/a"), "rows");

    machine.sh("cd shop && skep down --volumes --keep-folders");
    machine.sh(UP);
    assert_eq!(inside("cat /data/a; stat -c %a /run/secrets/key"), "rows\n600");
    let said = machine.sh("cd shop && skep down --volumes");
    assert!(said.contains("the data of ./conf, ./data, ./large stays"), "{said}");
    machine.sh("cd shop && skep down --volumes --yes");
    machine.sh_until("skep volume ls --kept", "shop_data-");
    assert!(machine.sh(&format!("{UP} --detach")).contains("skep volume restore --kept"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_shows_the_output_of_a_health_check_that_fails() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    machine.sh("mkdir shop");
    let file = format!(
        "services:
  app:
    image: {IMAGE}
    command: [sh, -c, 'echo starting >&2; exec sleep 9999']
    stop_signal: KILL
    healthcheck: {{test: 'echo no database; exit 7', interval: 1s, start_interval: 1s}}
    deploy: {{endpoint_mode: dnsrr}}"
    );
    fs::write(machine.host().lib_dir().join("shop/compose.yaml"), file).unwrap();
    let said = machine.sh("cd shop && mkfifo said && { skep up --pull never > said 2>&1 & \
                           grep -m 1 'health check exited' said; kill $!; true; }");
    assert_eq!(said, "shop_app: the health check exited with 7: no database");
    assert_eq!(machine.sh("cd shop && skep logs --raw 2> /dev/null"), "starting");
}
