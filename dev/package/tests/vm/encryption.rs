//! Two machines with public addresses, and what somebody between them can read.

use std::path::Path;

use skep_testkit::packages::traefik;

use crate::{
    NODES, check_requirements,
    guest::{Guest, Lab},
    prepare,
    support::packages,
};

const PAYLOAD: &str = "rows-of-customers";
const PASSWORD: &str = "swordfish";
/// The name of a file that one machine fetches from the other's port, as any visitor does.
const PUBLIC_FILE: &str = "robots.txt";
pub const TRAEFIK: &str = "127.0.0.1:1/traefik";
const SITE: &str = "-k --resolve shop.example.org:443:203.0.113.1 https://shop.example.org";

#[test]
#[ignore = "boots two virtual machines, which takes minutes: cargo vm-test"]
fn no_payload_is_readable_between_public_addresses() {
    check_requirements();
    let lab = Lab::new("encryption");
    let (one, two) = (lab.start("one", 1), lab.start("two", 2));
    let (_folder, [package]) = packages(["deb"]);
    for (number, guest) in [(1, &one), (2, &two)] {
        prepare(guest);
        guest.upload(&package, "skep.deb");
        guest.run(&format!("ip address add 203.0.113.{number}/24 dev eth0; dpkg -i skep.deb"));
        guest.run("systemctl start skepd");
        guest.wait_for("skep status --format '{{.LocalNodeState}}'", "inactive");
    }

    lab.step("swarm");
    one.run("skep swarm init --advertise-addr 203.0.113.1 --dispatcher-heartbeat 60s");
    let token = one.run("skep swarm join-token --quiet worker");
    two.run(&format!("skep swarm join --token {token} 203.0.113.1:2377"));
    one.run("skep docker-context enable");
    one.wait_for(NODES, "one:Ready:Leader two:Ready:");

    lab.step("proxy and project");
    import_traefik(&one);
    one.run(&format!("SKEP_RESOLVE_IMAGE=never skep proxy enable --quiet --image {TRAEFIK}"));
    deploy(&one);

    lab.step("capture");
    let packets = lab.capture("host 203.0.113.1 and host 203.0.113.2", || {
        let query = format!("/?password={PASSWORD}");
        one.wait_for(&format!("skep exec shop_app curl -s -m 9 'web{query}'"), PAYLOAD);
        one.wait_for(&format!("curl -s -m 9 '203.0.113.1:8080{query}'"), PAYLOAD);
        one.wait_for(&format!("curl -s -m 9 {SITE}'{query}'"), PAYLOAD);
        one.run(&format!("curl -s -m 9 203.0.113.2:8080/{PUBLIC_FILE}"));
    });

    let packets = String::from_utf8_lossy(&packets);
    assert!(packets.contains(PUBLIC_FILE), "the capture lacks even plain traffic");
    assert!(!packets.contains(PAYLOAD) && !packets.contains(PASSWORD));
    lab.finish();
}

/// The image takes the program from the proxy's folder, which saves a large import.
pub fn import_traefik(guest: &Guest) {
    let program = traefik(&Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients")).unwrap();
    guest.upload(&program, "traefik");
    guest.run(&format!(
        "chmod +x traefik; mv traefik /var/lib/skep/proxy/
         tar -C /opt/image -c bin | docker import -c 'ENTRYPOINT [\"/etc/traefik/skep/traefik\"]' - {TRAEFIK}"
    ));
}

/// Deploys a client beside the proxy, and a server on the other machine.
fn deploy(guest: &Guest) {
    guest.run(&format!(
        "cat > compose.yaml << END
services:
  app:
    image: 127.0.0.1:1/test
    command: [sleep, '9999']
    deploy: {{placement: {{constraints: [node.hostname==one]}}}}
  web:
    image: 127.0.0.1:1/test
    command: [sh, -c, 'echo {PAYLOAD} > index.html; exec httpd -f']
    ports: ['8080:80']
    labels: {{skep.https: shop.example.org}}
    deploy: {{placement: {{constraints: [node.hostname==two]}}}}
END
skep up --quiet --pull never -p shop"
    ));
}
