//! An unedited project works on a kernel without IPVS, and Skep names what cannot work there.

use std::fs;

use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::form_swarm,
};

const UP: &str = "cd shop && skep up --quiet --pull never";
const CONTAINERS: &str = "env -u DOCKER_HOST docker ps --quiet --filter name=shop_";

fn save_project(machine: &Machine) {
    let file = format!(
        "x-all: &all {{image: '{IMAGE}', stop_signal: KILL, working_dir: /tmp}}
services:
  web: {{<<: *all, ports: ['8080:80'], command: [sh, -c, 'echo web > index.html; httpd -f']}}
  api: {{<<: *all, command: [sh, -c, 'echo api > index.html; httpd -f']}}"
    );
    machine.sh("mkdir shop");
    fs::write(machine.host().lib_dir().join("shop/compose.yaml"), file).unwrap();
}

/// Waits until a visitor gets the page at the address of `server`, and each service finds the
/// other.
fn check_project(server: &Machine, visitor: &Machine) {
    let addr = server.host().addr();
    visitor.sh_until(&format!("busybox timeout 3 busybox wget -Y off -qO- {addr}:8080"), "web");
    for (from, to) in [("web", "api"), ("api", "web")] {
        let request = format!("skep exec shop_{from} timeout 3 wget -qO- {to} && echo answers");
        server.sh_until(&request, &format!("{to}\nanswers"));
    }
}

fn lacks_ipvs(machine: &Machine) -> bool {
    machine.try_sh("test -e /proc/net/ip_vs").0 != 0
}

#[tokio::test(flavor = "multi_thread")]
async fn an_adopted_project_keeps_its_port_and_its_names_on_any_kernel() {
    let Some(machines) = Machine::start(2).await else { return };
    let [manager, worker] = &machines[..] else { unreachable!() };
    save_project(manager);
    manager.sh("cd shop && env -u DOCKER_HOST docker-compose --progress quiet up --detach");
    form_swarm(&machines);

    let said = manager.sh(&format!("{UP} --adopt"));
    check_project(manager, worker);
    assert_eq!(said.matches("lacks IPVS").count(), usize::from(lacks_ipvs(manager)), "{said}");
    assert!(!manager.try_sh("skep doctor").1.contains("IPVS"));

    let before = manager.sh(CONTAINERS);
    manager.sh(UP);
    manager.sh(&format!("{UP} --dry-run"));
    assert_eq!(manager.sh(CONTAINERS), before);

    manager.sh("skep service update --quiet --force --update-monitor 100ms shop_web");
    check_project(manager, worker);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_port_fails_each_wait_until_skep_up_repairs_the_project() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    let said = machine.sh(&format!("skep swarm init --advertise-addr {}", machine.host().addr()));
    if !said.contains("lacks IPVS") {
        assert!(!lacks_ipvs(machine) || machine.try_sh("modprobe --dry-run ip_vs").0 == 0);
        return;
    }
    save_project(machine);

    let dead = "the ingress ports of shop_web do not answer";
    let deploy = "skep stack deploy --quiet --resolve-image never -c shop/compose.yaml shop";
    machine.refuses(deploy, 3, dead);
    machine.refuses("skep service scale --quiet shop_web=1", 3, dead);
    machine.refuses(
        "skep doctor | tr -s ' \\n' ' '",
        4,
        "virtual IPs of shop_api, shop_web do not",
    );

    machine.sh(&format!("{UP} --convert"));
    check_project(machine, machine);
    assert!(!machine.try_sh("skep doctor").1.contains("IPVS"));

    machine.refuses(&format!("{UP} -p other"), 1, "service shop_web uses it");

    // The old service must give its port up, or the new one would wait for it.
    machine.sh("sed -i 's/^  web:/  site:/' shop/compose.yaml");
    machine.sh(&format!("{UP} --remove-orphans --wait 2m"));
    assert_eq!(machine.sh("skep exec shop_site cat index.html"), "web");
}
