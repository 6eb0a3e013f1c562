//! One machine: upgrades from the released package, a new swarm, and the behaviour of the units.

use crate::{
    NODES, SOCKET_INODE, check_requirements,
    guest::{Guest, Lab},
    prepare, upload_packages,
};

/// The release whose unit had no socket activation. Its files in `/etc/default` had other comments,
/// so dpkg would ask about an edited one.
const RELEASE: &str = "2c7079a";
const ACCESS: &str = "stat -c '%G %a' /run/skep/docker.sock";
const PING: &str = "curl -s -m 120 --unix-socket /run/skep/docker.sock http://docker/_ping";

#[test]
#[ignore = "boots a virtual machine, which takes minutes: cargo vm-test"]
fn the_released_package_is_upgraded() {
    check_requirements();
    let lab = Lab::new("upgrade");
    let guest = lab.start("one", 1);
    prepare(&guest);
    upload_packages(&guest, RELEASE);

    lab.step("upgrade of a dedicated manager");
    upgrade_dedicated_manager(&guest);
    lab.step("units");
    stop_and_start(&guest);
    lab.step("new swarm");
    new_swarm_with_late_engine(&guest);
    lab.step("upgrade with one socket for both");
    guest.run("docker swarm leave --force; dpkg -P skep");
    upgrade_one_socket_for_both(&guest);
    lab.finish();
}

fn upgrade_dedicated_manager(guest: &Guest) {
    guest.run("dpkg -i released.deb; echo SKEP_LISTEN=:2378 >> /etc/default/skepd; systemctl restart skepd");
    guest.wait_for("skep status --format '{{.LocalNodeState}}'", "inactive");
    guest.run("skep swarm init");
    let process = "systemctl show -P MainPID skepd";
    let before = guest.run(process);
    guest.run("dpkg -i --force-confold skep.deb; grep ^SKEP_LISTEN /etc/default/skepd");
    guest.expect(process, &before);
    guest.expect(PING, "OK");

    guest.run("sed -i /^SKEP_LISTEN/d /etc/default/skepd; systemctl restart skepd");
    guest.run("systemctl is-active skepd.socket; ss -ltn | grep :2378");
    guest.expect(ACCESS, "docker 660");
    guest.expect(&format!("runuser -u alice -- {PING}"), "OK");
    guest.wait_for("journalctl -u skepd | grep -c 'stays out of the swarm'", "1");
    guest.expect("docker info -f '{{.Swarm.LocalNodeState}}'", "inactive");
}

fn stop_and_start(guest: &Guest) {
    let inode = guest.run(SOCKET_INODE);
    guest.expect(&format!("systemctl stop skepd; {PING}"), "OK");
    guest.expect(SOCKET_INODE, &inode);
    // 7 is curl's exit code for a refused connection.
    guest.expect(&format!("systemctl stop skepd.socket; {PING} || echo $?"), "7");
    guest.expect("systemctl show -P ActiveState skepd", "inactive");

    guest.run(
        "rm /run/skep/docker.sock; mkdir /run/skep/docker.sock
         printf '%s\\n' SKEP_DOCKER_API_GROUP=alice SKEP_METRICS=127.0.0.1:923 SKEP_ADVERTISE=eth0 > /etc/default/skepd
         systemctl start skepd; systemctl is-active skepd.socket
         curl -sf 127.0.0.1:923/metrics; skep status | grep 'Reached by.*192.0.2.1:2378'",
    );
    guest.expect(ACCESS, "alice 660");
}

fn new_swarm_with_late_engine(guest: &Guest) {
    guest.run(
        "skep swarm leave --force; echo SKEP_STATE_DIR=/srv/skep > /etc/default/skepd
         systemctl stop docker.socket docker skepd.socket; rm -f /run/docker.sock
         systemctl start skepd; skep swarm init --dispatcher-heartbeat 60s
         systemctl start docker; skep docker-context enable",
    );
    guest.wait_for(ACCESS, "docker 660");
    guest.run(
        "docker service create -d --no-resolve-image -p 8080:80 --constraint node.role==manager \
         --hostname web --stop-signal KILL 127.0.0.1:1/test httpd -f -h /etc",
    );
    guest.wait_for("curl -s -m 5 192.0.2.1:8080/hostname", "web");
    guest.expect(NODES, "one:Ready:Leader");
}

fn upgrade_one_socket_for_both(guest: &Guest) {
    // The released unit needed a drop-in for this.
    guest.run(
        r"dpkg -i released.deb
        systemctl stop docker.socket docker
        cd /etc/systemd/system; mkdir docker.socket.d skepd.service.d
        printf '%s\n' [Socket] ListenStream= ListenStream=/run/docker-engine.sock > docker.socket.d/override.conf
        printf '%s\n' [Unit] After=docker.service [Service] ReadWritePaths=/run CapabilityBoundingSet=CAP_CHOWN \
            RestrictAddressFamilies=AF_NETLINK > skepd.service.d/override.conf
        printf '%s\n' SKEP_ENGINE=unix:///run/docker-engine.sock SKEP_DOCKER_API=unix:///var/run/docker.sock \
            SKEP_DOCKER_API_GROUP=docker SKEP_INIT=true >> /etc/default/skepd
        systemctl daemon-reload; systemctl restart docker skepd",
    );
    guest.wait_for("docker node ls | grep -c Ready", "2");
    guest.run("dpkg -i --force-confold skep.deb; docker node ls; systemctl restart skepd");
    guest.wait_for(NODES, "one:Ready:Leader");

    // The set-up that docs/advanced/docker-clients.md describes.
    guest.run(
        r"cd /etc/systemd/system; rm -r skepd.service.d; mkdir skepd.socket.d
        systemctl stop skepd.socket
        printf '%s\n' [Socket] ListenStream=/run/docker.sock > skepd.socket.d/override.conf
        echo SKEP_DOCKER_API=unix:///run/skep/docker.sock,unix:///run/docker.sock > /etc/default/skepd
        systemctl daemon-reload; systemctl start skepd",
    );
    guest.wait_for(&format!("runuser -u alice -- {NODES}"), "one:Ready:Leader");
    guest.run("docker image inspect 127.0.0.1:1/test");
}
