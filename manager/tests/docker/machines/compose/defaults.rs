//! A project without labels, deployed from a script, loses nothing and leaks nothing.

use std::fs;

use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::form_swarm,
};

const UP: &str = "cd shop && skep up --quiet --pull never";

/// Saves a project. Its services get the image with `<<: *all`.
fn save(machine: &Machine, text: &str) {
    let file = format!("x-all: &all {{image: '{IMAGE}', stop_signal: KILL}}\n{text}");
    machine.sh("mkdir -p shop");
    fs::write(machine.host().lib_dir().join("shop/compose.yaml"), file).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_that_becomes_internal_is_replaced_and_the_data_stays() {
    let Some(machines) = Machine::start(2).await else { return };
    let manager = &machines[0];
    form_swarm(&machines);
    let project = |network: &str| {
        let db = "<<: *all, command: [httpd, -f, -h, /data], volumes: ['data:/data']";
        format!(
            "services: {{db: {{{db}}}, app: {{<<: *all, command: [sleep, '999']}}}}
volumes: {{data: }}
networks: {{default: {{{network}}}}}"
        )
    };
    save(manager, &project(""));
    manager.sh(UP);
    manager.sh("skep exec shop_db sh -c 'echo row > /data/index.html'");
    assert!(manager.sh("skep exec shop_app ip route").contains("default"));

    save(manager, &project("internal: true"));
    let said = manager.sh(UP);

    assert!(said.contains("or run again: shop_db, shop_app"), "{said}");
    manager.sh_until("skep exec shop_app timeout 3 wget -qO- db", "row");
    assert!(!manager.sh("skep exec shop_app ip route").contains("default"));
    assert_eq!(manager.sh(UP), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_runs_once_and_a_script_removes_no_folder() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    machine.sh("mkdir -p shop/data");
    let import = "command: [sh, -c, 'echo row >> /data/rows; exit 1'], volumes: ['./data:/data']";
    save(machine, &format!("services: {{import: {{<<: *all, {import}}}}}"));
    let rows = "cat docker/volumes/shop_*/_data/rows";

    assert_ne!(machine.try_sh(UP).0, 0);
    machine
        .sh_until("skep service ps --format '{{.DesiredState}}' shop_import | xargs", "Shutdown");
    assert_eq!(machine.sh("skep service ps --quiet shop_import | wc -l"), "1");
    assert_eq!(machine.sh(rows), "row");

    let said = machine.sh("cd shop && skep down --volumes");
    assert!(said.contains("the data of ./data stays"), "{said}");
    assert_eq!(machine.sh(rows), "row");
    machine.sh("cd shop && skep down --volumes --yes");
    assert_ne!(machine.try_sh(rows).0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_exits_with_0_when_it_is_stopped_as_unhealthy_is_restarted() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    let server = "command: [sh, -c, 'trap \"exit 0\" TERM; sleep 999 & wait'], stop_signal: TERM,
  healthcheck: {test: '! test -e /broken', interval: 1s, retries: 6}";
    save(machine, &format!("services: {{db: {{<<: *all, {server}}}}}"));
    machine.sh(UP);

    machine.sh("skep exec shop_db touch /broken");

    let states = "skep service ps --format '{{.CurrentState}}' shop_db | cut -d' ' -f1 | xargs";
    machine.sh_until(states, "Running Complete");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_its_registry_the_volumes_of_an_image_come_from_a_node() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    let image = "127.0.0.1:1/db:1";
    save(
        machine,
        &format!("services: {{db: {{<<: *all, image: '{image}', command: [sleep, '999']}}}}"),
    );
    let up = "cd shop && SKEP_RESOLVE_IMAGE= skep up --quiet";
    machine.refuses(up, 1, "its VOLUMEs are unknown");

    machine.sh(&format!("docker commit -c 'VOLUME /data' $(docker create {IMAGE} true) {image}"));
    machine.sh(up);
    machine.sh("skep exec shop_db sh -c 'echo row > /data/rows'");
    machine.sh("skep service update --quiet --force --update-monitor 100ms shop_db");

    assert_eq!(machine.sh("skep exec shop_db cat /data/rows"), "row");
}
