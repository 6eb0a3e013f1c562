//! An adopted project keeps its subnets and its fixed addresses.

use std::fs;

use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::form_swarm,
};

/// The first subnet that an engine chooses for a network, and so for `docker_gwbridge`.
const FIRST_SUBNET: &str = "172.18.0.0/16";

/// `db` starts first, so its node would get the address of `dns`. That service answers with its
/// release, and with both addresses of the connection.
fn file() -> String {
    format!(
        r#"x-all: &all
  image: {IMAGE}
  command: httpd -f -h /bin
  stop_signal: KILL
  restart: always
  deploy: {{update_config: {{monitor: 100ms}}}}
services:
  db: {{<<: *all, networks: [lan, one, two]}}
  dns:
    <<: *all
    command: [nc, -ll, -p, '53', -e, sh, -c, 'echo ${{RELEASE:-1}} $$(netstat -tn | grep ESTAB)']
    depends_on: [db]
    networks: {{lan: {{ipv4_address: 172.22.1.3}}}}
  web: {{<<: *all, depends_on: [dns], networks: {{lan: {{ipv4_address: 172.22.1.4}}}}}}
networks:
  one:
  two:
  lan: {{ipam: {{config: [subnet: 172.22.1.0/24]}}}}
"#
    )
}

fn line(line: &str) -> String {
    let line = line.replace("docker compose", "docker-compose --progress quiet");
    format!("cd shop; unset DOCKER_HOST; export SKEP_RESOLVE_IMAGE=never; set -e; {line}")
}

#[tokio::test(flavor = "multi_thread")]
async fn fixed_addresses_and_subnets_stay_from_the_adoption_to_the_way_back() {
    let Some(machines) = Machine::start(2).await else { return };
    let [manager, worker] = &machines[..] else { unreachable!() };
    let sh = |text: &str| manager.sh(&line(text));
    let subnet = |name: &str| {
        sh(&format!("docker network inspect -f '{{{{(index .IPAM.Config 0).Subnet}}}}' {name}"))
    };
    let answers = |release: u8| {
        let web = "$(docker ps -q -f label=com.docker.compose.service=web)";
        let request = format!("docker exec {web} sh -c 'sleep 0.3 | nc -w 1 dns 53'");
        let said = manager.sh_until(&line(&request), &format!("{release} tcp"));
        assert!(said.contains("172.22.1.3:53 ") && said.contains("172.22.1.4:"), "{said}");
    };
    manager.sh("mkdir shop");
    fs::write(manager.host().lib_dir().join("shop/compose.yaml"), file()).unwrap();
    sh("docker compose up -d");
    let mut names = ["shop_one", "shop_two"];
    names.sort_by_key(|name| subnet(name) != FIRST_SUBNET);
    let [lost, kept] = names;
    let before = subnet(kept);
    form_swarm(&machines);
    answers(1);

    let warning =
        format!("{lost}: it cannot keep its subnet {FIRST_SUBNET}, because docker_gwbridge");
    manager.sh_until(&line("skep up --adopt --dry-run || true"), &warning);
    manager.refuses(&line("skep up --adopt --quiet"), 1, &warning);
    sh("skep up --adopt --quiet --yes");
    answers(1);
    assert_eq!(subnet(kept), before);

    // While no task is on the networks, no engine gives their subnets to a bridge.
    sh("skep stop");
    manager.sh_until(&format!("ip route | grep -c '^unreachable {before}'"), "1");
    manager.kill_skepd();
    // The routes are gone, as after a reboot.
    manager.sh("ip route flush type unreachable");
    manager.start_skepd(&[]);
    for machine in &machines {
        machine.sh_until("ip route | grep -c ^unreachable", "2");
        let bridges = machine.sh(
            "unset DOCKER_HOST; for name in a b c d; do docker network create other_$name; done
             docker network inspect other_a other_b other_c other_d | grep Subnet",
        );
        assert!(!bridges.contains(&before) && !bridges.contains("172.22."), "{bridges}");
        // A reservation hides no real network.
        let route = machine.sh("ip route replace default dev eth0; ip route get 172.22.1.9");
        assert!(route.contains("dev eth0"), "{route}");
    }
    manager.sh_until("skep raft status", "eader");
    sh("skep start");
    answers(1);

    // The update goes through Docker's API, which has no field for the address.
    let [here, there] = [manager, worker].map(|it| format!("node.hostname=={}", it.sh("hostname")));
    let options = format!("--constraint-rm {here} --constraint-add {there}");
    manager.sh(&format!("docker service update --quiet {options} shop_dns"));
    worker.sh_until("unset DOCKER_HOST; docker ps", "shop_dns");
    answers(1);

    let said = sh("RELEASE=2 skep up --quiet");
    assert!(!said.contains("Warning"), "{said}");
    answers(2);
    sh("skep stack rollback --quiet shop");
    answers(1);
    manager.refuses("skep service scale shop_dns=2", 1, "run one replica");

    sh("skep down --to-compose; docker compose up -d");
    answers(1);
    assert_eq!(subnet(kept), before);
    worker.sh_until("ip route | grep -c ^unreachable || true", "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_that_is_down_keeps_its_subnet_until_a_route_overlaps_it() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    let sh = |text: &str| machine.sh(&line(text));
    let subnet =
        || sh("docker network inspect -f '{{(index .IPAM.Config 0).Subnet}}' shop_default");
    let file = format!(
        "services:
  web:
    image: {IMAGE}
    command: httpd -f -h /bin
    stop_signal: KILL
    deploy: {{update_config: {{monitor: 100ms}}}}
"
    );
    machine.sh("mkdir shop");
    fs::write(machine.host().lib_dir().join("shop/compose.yaml"), file).unwrap();
    form_swarm(&machines);
    sh("docker compose up -d");
    let before = subnet();
    sh("skep up --adopt --quiet; skep down");

    // A later network shows that the node has the leader's current list.
    sh("skep network create --subnet 192.168.77.0/24 later");
    machine.sh_until("ip route", "unreachable 192.168.77.0/24");
    sh("docker network create other; skep up --quiet");
    assert_eq!(subnet(), before);

    machine.sh(&format!("ip route add {before} dev eth0 table 52"));
    let found = machine.sh_until("skep doctor | tr -s ' \\n' ' '", "on eth0, which overlaps");
    assert!(found.contains("'skep down' and 'skep up' choose a free one"), "{found}");
    let said = sh("skep down; skep up --quiet");
    assert!(said.contains(&format!("cannot keep its subnet {before}, because eth0")), "{said}");
    assert_ne!(subnet(), before);
    machine.sh_until("skep doctor | grep -c 'which overlaps'; true", "0");
}
