//! An adoption that fails, and the ways between Compose, copies and folders in place.

use std::fs;

use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::form_swarm,
};

const COMPOSE: &str = "cd shop && env -u DOCKER_HOST docker-compose --progress quiet";
const SKEP: &str = "cd shop && SKEP_RESOLVE_IMAGE=never skep";
const STATE: &str = "cat /data/app.db /cache/file; hostname; stat -c %u /cache/file";

fn save(machine: &Machine, more: &str) {
    let file = format!(
        "x-all: &all
  image: {IMAGE}
  command: [sleep, '9999']
  stop_signal: KILL
  restart: always
  deploy: {{endpoint_mode: dnsrr, update_config: {{monitor: 100ms}}}}
services:
  db: {{<<: *all, volumes: [./data:/data, /cache]}}
  web: {{<<: *all, depends_on: [db]{more}}}"
    );
    fs::write(machine.host().lib_dir().join("shop/compose.yaml"), file).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_keeps_its_data_on_each_way_between_compose_and_skep() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    let skep = |words: &str| machine.sh(&format!("{SKEP} {words}"));
    let refuses = |words: &str, code, text| machine.refuses(&format!("{SKEP} {words}"), code, text);
    let in_compose = |line: &str| machine.sh(&format!("{COMPOSE} exec -T db sh -c '{line}'"));
    let in_skep = |line: &str| skep(&format!("exec db sh -c '{line}'"));
    machine.start_skepd(&[]);
    machine.init();
    machine.sh_until("skep volume ls 2>&1 | grep -c Warning", "0");
    machine.sh("mkdir shop");
    save(machine, "");
    machine.sh(&format!("{COMPOSE} up --detach"));
    in_compose("echo 1 | tee /data/app.db /cache/file; chown 33 /cache/file");
    let containers = "env -u DOCKER_HOST docker inspect --format \
                      '{{.Id}} {{.State.Running}} {{.HostConfig.RestartPolicy.Name}}' shop-db-1 shop-web-1";
    let (first, before) = (in_compose(STATE), machine.sh(containers));

    refuses("up", 1, "run 'skep up --adopt --in-place', which");
    refuses("up --dry-run", 10, "with a copy of its files");
    machine.sh(&format!("{COMPOSE} stop"));
    refuses("up", 1, "Docker Compose has containers of shop");
    machine.sh(&format!("{COMPOSE} start"));
    refuses("up --adopt --detach", 2, "leave out --detach");
    save(machine, ", pre_start: [{command: 'false'}]");
    refuses("up --adopt --quiet", 3, "The containers of Compose run again, on the current data");
    save(machine, "");
    assert_eq!((in_compose(STATE), machine.sh(containers)), (first.clone(), before));
    machine.sh("rm -r shop.before-skep-*");
    machine.sh(&format!("{COMPOSE} exec -T web ping -c 1 db"));

    skep("up --adopt --quiet");
    assert_eq!(in_skep(STATE), first);
    in_skep("echo 2 | tee /data/app.db /cache/file");
    let second = in_skep(STATE);
    refuses("up --in-place", 1, "first copy it back with 'skep down --to-compose'");
    assert!(skep("down").contains("the current data of ./data, db:/cache is in these volumes"));
    skep("up --quiet");
    assert_eq!(in_skep(STATE), second);

    // By hand, Compose runs on the data from before the adoption.
    skep("down");
    machine.sh_until("docker network ls | grep -c shop_default", "0");
    machine.sh(&format!("{COMPOSE} up --detach"));
    refuses("up --adopt", 1, "the swarm has data of shop from an earlier deployment");
    refuses("down --to-compose", 1, "first run 'docker compose stop'");
    machine.sh(&format!("{COMPOSE} stop"));
    skep("down --to-compose");
    machine.sh(&format!("{COMPOSE} up --detach"));
    assert_eq!(in_compose(STATE), second);
    assert_eq!(machine.sh("cat shop.before-skep-*/data/app.db"), "1");

    skep("up --adopt --in-place --quiet");
    assert_eq!(in_skep(STATE), second);
    machine.sh("echo 3 > shop/data/app.db");
    assert_eq!(in_skep("cat /data/app.db"), "3");
    assert_eq!(skep("up --quiet"), "");
    machine.sh("mkdir clone && cp shop/compose.yaml clone");
    machine.refuses(
        "cd clone && skep up -p shop",
        1,
        "runs in place, with its files and data in /var/lib/shop",
    );
    refuses("up --in-place=false", 1, "first run 'skep down'");
    let drain = format!("node drain --move-volumes {}", machine.host().name());
    assert_ne!(machine.try_sh(&format!("skep {drain}")).0, 0);
    assert_eq!(in_skep("cat /data/app.db"), "3");

    skep("down");
    assert!(!skep("up --quiet --in-place=false").contains("Warning"));
    machine.sh("echo 4 > shop/data/app.db");
    assert_eq!(in_skep("cat /data/app.db"), "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_adoption_can_be_undone_and_its_advice_works() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    let skep = |words: &str| machine.sh(&format!("{SKEP} {words}"));
    machine.start_skepd(&[]);
    machine.init();
    machine.sh_until("skep volume ls 2>&1 | grep -c Warning", "0");
    machine.sh("mkdir shop");
    save(machine, "");
    machine.sh(&format!("{COMPOSE} up --detach"));
    // The second volume takes a while, so that the command is killed between the two.
    let fill =
        "echo 1 | tee /data/app.db /cache/file; head -c 100000000 /dev/urandom > /cache/large";
    let first =
        machine.sh(&format!("{COMPOSE} exec -T db sh -c '{{ {fill}; }} > /dev/null; {STATE}'"));
    machine.sh(
        "cd shop && mkfifo ../said && { SKEP_RESOLVE_IMAGE=never skep up --adopt > ../said 2>&1 & \
         grep -m 1 'Created volume' ../said; kill -9 $!; true; }",
    );
    machine.refuses(&format!("{SKEP} up"), 1, "Docker Compose has containers of shop");
    assert!(skep("down --to-compose").contains("run again, on their own data"));
    skep("up --adopt --quiet");
    assert_eq!(skep(&format!("exec db sh -c '{STATE}'")), first);

    skep("down");
    machine.sh_until("docker network ls | grep -c shop_default", "0");
    machine.sh(&format!("{COMPOSE} up --detach"));
    let (_, said) = machine.try_sh(&format!("{SKEP} up --adopt"));
    let names = said.split_once("VOLUME' for ").and_then(|(_, rest)| rest.split_once(". Then"));
    for name in names.unwrap_or_else(|| panic!("{said}")).0.split(", ") {
        skep(&format!("volume unpin {name}"));
        skep(&format!("volume rm --node {} {name}", machine.host().name()));
    }
    skep("up --adopt --quiet");

    // No container of Compose gets this volume, so it must stay.
    let file = machine.sh("cat shop/compose.yaml").replace(", /cache]", "]");
    fs::write(machine.host().lib_dir().join("shop/compose.yaml"), file).unwrap();
    machine.refuses(&format!("{SKEP} down --to-compose"), 1, "/cache would lose the data");
    let said = skep("down --to-compose --yes");
    assert!(said.contains("no container of Compose mounts these volumes"));
    assert!(machine.sh("skep volume ls").contains("shop_db-cache-"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_adoption_keeps_what_the_services_have_written() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    machine.sh("mkdir shop");
    save(machine, "");
    machine.sh(&format!("{COMPOSE} up --detach"));
    machine.sh(&format!("{COMPOSE} exec -T db sh -c 'echo 1 | tee /data/app.db /cache/file'"));

    // The step of `web` fails when the test has written to `db`.
    let step =
        "pre_start: [{command: [sh, -c, 'until [ -e /tmp/fail ]; do sleep 0.1; done; false']}]";
    save(machine, &format!(", {step}"));
    let write = "until skep exec db sh -c 'echo 2 | tee /data/app.db /cache/file'; do sleep 0.2; done
                 until skep exec shop_web-pre-start-1 touch /tmp/fail; do kill -0 $! || break; sleep 0.2; done";
    let adopt =
        format!("cd shop; SKEP_RESOLVE_IMAGE=never skep up --adopt --quiet & {write}; wait $!");
    machine.refuses(&adopt, 3, "run again, on the current data");

    let read = format!("{COMPOSE} exec -T db cat /data/app.db /cache/file");
    assert_eq!(machine.sh(&read), "2\n2");
}

#[tokio::test(flavor = "multi_thread")]
async fn both_directions_can_be_repeated_after_a_kill_at_each_step_of_later_round_trips() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    machine.sh("mkdir shop; mkfifo said");
    // A named volume keeps the record of the project through the round trips.
    save(machine, ", volumes: [named:/named]");
    machine.sh("printf '\\nvolumes: {named: {}}' >> shop/compose.yaml");
    machine.sh(&format!("{COMPOSE} up --detach"));
    let kill_and_repeat = |words: &str, text: &str| {
        let command = format!("SKEP_RESOLVE_IMAGE=never skep {words}");
        machine.sh(&format!(
            "cd shop; {command} > ../said 2>&1 & grep -m 1 '{text}' ../said && kill -9 $!; wait; {command}"
        ));
    };

    for (round, (adoption, way_back)) in [
        ("Stopping", "Removing service"),
        ("Created volume", "Removing network"),
        ("Creating network", "Copied volume shop_data"),
        ("Creating service shop_web", "Copied volume shop_db-cache"),
        ("Created volume shop_db-cache", "Removed volume"),
    ]
    .into_iter()
    .enumerate()
    {
        let write = |text: &str| {
            format!("sh -c 'echo {text} {round} | tee /data/app.db /cache/file; hostname'")
        };
        let read = "sh -c 'cat /cache/file; hostname; cmp /data/app.db /cache/file'";

        let written = machine.sh(&format!("{COMPOSE} exec -T db {}", write("compose")));
        kill_and_repeat("up --adopt", adoption);
        assert_eq!(machine.sh(&format!("{SKEP} exec db {read}")), written);
        assert_eq!(machine.sh(&format!("{COMPOSE} ps --all --quiet")), "");

        let written = machine.sh(&format!("{SKEP} exec db {}", write("skep")));
        kill_and_repeat("down --to-compose", way_back);
        assert_eq!(machine.sh(&format!("{COMPOSE} exec -T db {read}")), written);
    }
}
