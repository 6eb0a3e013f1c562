//! Holders under the units: with cgroup v2 and virtual IPs, and through a reboot.

use crate::{NODES, check_requirements, guest::Lab, prepare, support::packages};

/// Each container notes its stop. The guest needs longer than an engine waits by itself.
const PROJECT: &str = r#"name: home
x-all: &all {image: 127.0.0.1:1/test, restart: always, volumes: ['/srv:/srv']}
services:
  vpn:
    <<: *all
    devices: [/dev/net/tun]
    # It makes no tunnel, and without a check the guest would wait for one.
    healthcheck: {test: [CMD, 'true'], interval: 10s, timeout: 2m}
    ports: ['127.0.0.1:8080:80']
    command: [sh, -c, 'trap "echo vpn >> /srv/stops; exit" TERM; sleep 9999 & wait']
  guest:
    <<: *all
    network_mode: service:vpn
    stop_grace_period: 40s
    command: [sh, -c, 'trap "sleep 15; echo guest >> /srv/stops; exit" TERM; httpd -h /srv; sleep 9999 & wait']
  client: {image: 127.0.0.1:1/test, restart: always, stop_signal: KILL, command: sleep 9999}"#;

#[test]
#[ignore = "boots a virtual machine, which takes minutes: cargo vm-test"]
fn a_guest_stops_before_its_owner_and_both_return_after_a_reboot() {
    check_requirements();
    let lab = Lab::new("holders");
    let guest = lab.start("one", 1);
    let (_folder, [package]) = packages(["deb"]);
    prepare(&guest);
    guest.upload(&package, "skep.deb");
    guest.run("dpkg -i skep.deb; systemctl start skepd");
    guest.wait_for("skep status --format '{{.LocalNodeState}}'", "inactive");
    guest.run("skep swarm init --dispatcher-heartbeat 60s; skep docker-context enable");
    guest.wait_for(NODES, "one:Ready:Leader");

    lab.step("project");
    guest.run(&format!("echo open > /srv/index.html; cat > compose.yaml << 'END'\n{PROJECT}\nEND"));
    guest.run("skep up --quiet --pull never");
    guest.expect("docker --context default info -f '{{.CgroupVersion}}'", "2");
    guest.expect("skep service inspect --format '{{.Spec.EndpointSpec.Mode}}' home_vpn", "vip");
    let check = || {
        guest.wait_for("skep exec client wget -qO- vpn", "open");
        guest.wait_for("curl -s -m 30 127.0.0.1:8080", "open");
        guest.expect("skep exec vpn sh -c ': < /dev/net/tun && echo opens'", "opens");
    };
    check();

    lab.step("reboot");
    guest.reboot();
    check();
    guest.expect("xargs < /srv/stops", "guest vpn");
    guest.expect("docker --context default ps -aq -f label=org.skep.held-by | wc -l", "2");
    lab.finish();
}
