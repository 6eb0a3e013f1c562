//! Tests the messages of a deployment about ports and names that work under Compose, but not in a
//! swarm.

use std::fs;

use crate::docker::machines::machine::{IMAGE, Machine};

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_explains_ports_and_names_that_do_not_work() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    machine.sh_until("skep volume ls 2>&1 | grep -c Warning", "0");
    machine.sh("ip address add 2001:db8::1/128 dev lo");
    let save = |services: &str| {
        let file = format!(
            "x-all: &all {{image: '{IMAGE}', pull_policy: never, stop_signal: KILL}}\nservices:\n{services}"
        );
        fs::write(machine.host().lib_dir().join("compose.yaml"), file).unwrap();
    };

    save(
        "  next: {<<: *all, ports: ['3000:3000'], command: [sh, -c, 'httpd -f -p $$(hostname -i | cut -d \" \" -f 1):3000']}
  right: {<<: *all, ports: ['8080:80'], command: [httpd, -f]}",
    );
    let said = machine.sh("skep up --quiet -p shop");
    assert!(said.contains("Warning: shop_next listens only on "), "{said}");
    // Without IPVS the ports are in host mode, which serves IPv6 too.
    let has_ingress = !said.contains("lacks IPVS");
    assert_eq!(said.contains("not serve these published ports: 3000, 8080"), has_ingress, "{said}");
    assert_eq!(said.matches("Warning").count(), 1 + usize::from(has_ingress), "{said}");
    assert_eq!(machine.sh("skep up --quiet -p shop"), "");

    save(
        "  app: {<<: *all, command: [sleep, '999'], healthcheck: {test: 'false', interval: 1s}}
  web: {<<: *all, command: [sh, -c, 'echo host not found in upstream \\\"app:80\\\"; exit 1']}",
    );
    let said = machine.sh("mkfifo said && { skep up -p site > said 2>&1 & \
                           grep -m 1 'message about app' said; kill $!; true; }");
    assert!(said.contains("resolves only when site_app is healthy"), "{said}");
}
