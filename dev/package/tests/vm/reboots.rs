//! Real reboots: the time that a task gets to stop, and a round over all machines.

use crate::{
    NODES, check_requirements,
    guest::{Guest, Lab},
    prepare,
    support::packages,
};

const BOOT_ID: &str = "cat /proc/sys/kernel/random/boot_id";
/// A command that creates a service which needs 30 s to stop, and writes a line if it is given that
/// time.
const DATABASE: &str = "skep service create --no-resolve-image --name db --stop-grace-period 90s \
    --mount src=data,dst=/data 127.0.0.1:1/test \
    sh -c 'trap \"sleep 30; echo flushed >> /data/log; sync; exit\" TERM; touch /data/log; sleep 99999 & wait'";
const FLUSHES: &str = "wc -l < /var/lib/docker/volumes/data/_data/log";
const RUNS: &str = "docker --context default ps -qf name=db | wc -l";

#[test]
#[ignore = "boots virtual machines, which takes minutes: cargo vm-test"]
fn tasks_get_their_time_in_each_reboot_and_a_round_reboots_every_machine() {
    check_requirements();
    let lab = Lab::new("reboots");
    let guests = [lab.start("one", 1), lab.start("two", 2)];
    let (_folder, [package]) = packages(["deb"]);
    for guest in &guests {
        prepare(guest);
        guest.upload(&package, "skep.deb");
        guest.run("dpkg -i skep.deb");
    }
    let [manager, worker] = &guests;
    manager.run("skep swarm init --dispatcher-heartbeat 20s; skep docker-context enable");
    manager.run(DATABASE);

    lab.step("reboot of a single machine");
    manager.reboot();
    wait_for_database(manager, 1);

    lab.step("round");
    let token = manager.run("skep swarm join-token -q worker");
    worker.run(&format!(
        "skep swarm join --token {token} {}; touch /run/reboot-required",
        manager.addr
    ));
    manager.wait_for("skep doctor | grep -c 'only after a reboot of two'", "1");
    let boots = guests.each_ref().map(|guest| guest.run(BOOT_ID));
    manager.expect("skep node reboot --all --detach | xargs", "two one");
    for (guest, boot) in guests.iter().zip(boots).rev() {
        guest.wait_for(&format!("{BOOT_ID} | grep -vc {boot}"), "1");
    }
    wait_for_database(manager, 2);
    manager.wait_for(NODES, "one:Ready:Leader two:Ready:");
    manager.wait_for("skep node reboot --all --dry-run --if-needed | cut -c-10", "No machine");
    manager.expect("skep doctor | grep -ci reboot || true", "0");

    lab.step("upgrade of skepd");
    let container = manager.run("docker --context default ps -q");
    manager.run("dpkg -i skep.deb");
    manager.wait_for("skep doctor | grep -c 'not the one that is installed on one'", "1");
    manager.wait_for("skep node reboot --all --if-needed --quiet", "one");
    manager.expect("docker --context default ps -q", &container);

    lab.step("reboot without a quorum");
    // Without a leader nobody notes the reboot, so only a sticky task is sure to return.
    manager
        .run("skep service update --detach --no-resolve-image --sticky db; skep node promote two");
    manager.wait_for(NODES, "one:Ready:Leader two:Ready:Reachable");
    worker.run("systemctl stop skepd.socket");
    manager.reboot();
    worker.run("systemctl start skepd");
    wait_for_database(manager, 3);
    lab.finish();
}

fn wait_for_database(manager: &Guest, flushes: u32) {
    manager.wait_for(RUNS, "1");
    manager.expect(FLUSHES, &flushes.to_string());
    manager.wait_for("skep node inspect -f '{{.Spec.Availability}}' one", "active");
}
