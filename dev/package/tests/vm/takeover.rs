//! A stock swarm of two machines, from the installation of the package to its purge.

use std::path::Path;

use crate::{
    NODES, SOCKET_INODE, SOURCES, check_requirements,
    guest::{Guest, Lab},
    prepare,
    support::packages,
};

const CONTAINERS: &str = "docker --context default ps -q | sort";
const BOTH_READY: &str = "one:Ready:Leader two:Ready:";
const NODE_IDS: &str = "docker node ls -q";
/// The poller appends the status of each answer.
const POLLS: &str = "/var/log/poller/polls";

#[test]
#[ignore = "boots virtual machines, which takes minutes: cargo vm-test"]
fn a_stack_survives_takeover_restarts_upgrade_undo_and_purge() {
    check_requirements();
    let lab = Lab::new("takeover");
    let swarm = Swarm { manager: lab.start("one", 1), worker: lab.start("two", 2) };
    let Swarm { manager, worker } = &swarm;
    prepare(manager);
    prepare(worker);

    lab.step("stock swarm");
    swarm.deploy();
    swarm.recover();
    let node_ids = manager.run(NODE_IDS);

    lab.step("installation and takeover");
    let (_folder, [package]) = packages(["deb"]);
    manager.upload(&package, "skep.deb");
    swarm.undisturbed(|| {
        manager.run("dpkg -i skep.deb");
        manager.run("skep takeover run --yes");
        manager.run("runuser -u alice -- sudo skep docker-context enable");
    });
    manager.expect(NODE_IDS, &node_ids);
    manager.expect("docker --context default info -f '{{.Swarm.ControlAvailable}}'", "false");
    manager
        .run("runuser -u alice -- docker service ls; runuser -u alice -- sudo docker service ls");
    worker.run(&format!("docker -H ssh://root@{} service ls", manager.addr));

    lab.step("package upgrade, restart of skepd, scheduled backup");
    let inode = manager.run(SOCKET_INODE);
    swarm.undisturbed(|| {
        manager.run("echo SKEP_BACKUP_DIR=/home/alice/backups >> /etc/default/skepd");
        manager.run("dpkg -i skep.deb; systemctl restart skepd");
    });
    manager.expect(SOCKET_INODE, &inode);
    manager.wait_for("skep backup verify /home/alice/backups/*.backup > /dev/null", "");

    lab.step("exec, users, restart of skepd under an exec");
    swarm.undisturbed(|| exec_and_users(manager));

    lab.step("copies of a volume under the unit");
    copy_volume(manager);

    lab.step("stale VXLAN interface");
    manager.run("ip link add vx-001fff-abcde type vxlan id 8191 dstport 4789 proxy l2miss l3miss");
    manager.wait_for("test ! -e /sys/class/net/vx-001fff-abcde", "");

    lab.step("removal and reinstallation");
    let containers = manager.run(CONTAINERS);
    manager.run("dpkg -r skep; docker ps; dpkg -i skep.deb");
    manager.run("runuser -u alice -- sudo skep docker-context enable");
    swarm.recover();
    manager.expect(CONTAINERS, &containers);

    lab.step("restart of Docker");
    manager.run("systemctl restart docker");
    swarm.recover();

    lab.step("reboot");
    manager.reboot();
    swarm.recover();

    lab.step("undo");
    swarm.undisturbed(|| {
        manager.run("skep takeover undo --yes");
    });

    lab.step("purge");
    swarm.undisturbed(|| {
        manager.run("dpkg -P skep");
    });
    manager.expect(&format!("runuser -u alice -- {NODE_IDS}"), &node_ids);
    lab.finish();
}

fn exec_and_users(manager: &Guest) {
    manager.wait_for("skep exec app_poller echo root", "root");
    manager.run("skep user create bob; skep user grant bob debugger --stack app");
    let token = manager.run("skep user token bob");
    let as_bob = format!("runuser -u alice -- env SKEP_HOST=127.0.0.1 SKEP_TOKEN={token} skep");
    manager.expect(&format!("{as_bob} exec app_web.one hostname"), "one");
    manager.expect(&format!("{as_bob} service rm app_web || echo refused"), "refused");
    manager.run("skep audit --user bob | grep Exec");
    manager.expect(
        "docker exec $(docker ps -q -f name=app_poller) sh -c 'echo row; sleep 600' > dump 2>&1 &
        until test -s dump; do sleep 1; done
        systemctl restart skepd
        wait $! || grep -o 'skepd was restarted' dump",
        "skepd was restarted",
    );
}

fn copy_volume(manager: &Guest) {
    manager.run(
        "cd /var/lib/docker/volumes/$(docker volume create files)/_data
        mknod device c 1 3; touch program; chown 70:71 *; chmod 2750 program; setcap cap_kill=p program
        skep volume export --node one --stop -o /root/files.tar files
        skep volume import --node one copy /root/files.tar",
    );
    manager.expect(
        "cd /var/lib/docker/volumes/copy/_data; echo $(stat -c '%u %t' device) $(stat -c %a program) $(getcap program)",
        "70 1 2750 program cap_kill=p",
    );
}

struct Swarm<'a> {
    manager: Guest<'a>,
    worker: Guest<'a>,
}

impl Swarm<'_> {
    fn deploy(&self) {
        let Swarm { manager, worker } = self;
        // An emulated machine can stall for longer than the default heartbeat allows.
        manager.run("docker swarm init --dispatcher-heartbeat 60s");
        let token = manager.run("docker swarm join-token -q worker");
        // After 20 seconds the command fails, and the join continues in the background.
        worker.run(&format!("docker swarm join --token {token} {} || true", manager.addr));
        manager.wait_for(NODES, BOTH_READY);
        manager.upload(&Path::new(SOURCES).join("stack.yaml"), "stack.yaml");
        manager.run(
            "install -d -o 1000 /var/log/poller
             DOCKER_GID=$(stat -c %g /run/docker.sock) docker stack deploy --resolve-image never -c stack.yaml app",
        );
    }

    /// Checks that `change` replaces no container and fails no poll.
    fn undisturbed(&self, change: impl FnOnce()) {
        let before = [&self.manager, &self.worker].map(|guest| (guest, guest.run(CONTAINERS)));
        self.manager.run(&format!("truncate -s 0 {POLLS}"));
        change();
        self.check_nodes_and_networks();
        self.wait_for_new_answer();
        self.manager.expect(&format!("uniq {POLLS}"), "200");
        for (guest, containers) in before {
            guest.expect(CONTAINERS, &containers);
        }
    }

    /// Waits until everything works after an outage.
    fn recover(&self) {
        self.wait_for_new_answer();
        self.check_nodes_and_networks();
    }

    fn wait_for_new_answer(&self) {
        let count = self.manager.run(&format!("cat {POLLS} | wc -l"));
        self.manager.wait_for(&format!("tail -n +$(({count} + 1)) {POLLS} | tail -n 1"), "200");
    }

    fn check_nodes_and_networks(&self) {
        let Swarm { manager, worker } = self;
        manager.wait_for(NODES, BOTH_READY);
        // Each connection goes to the next task, which answers with the name of its node.
        let hosts =
            |addr: &str| format!("curl -s -m 5 'http://{addr}/hostname?[1-4]' | sort -u | xargs");
        for (from, to) in [(manager, worker), (worker, manager)] {
            from.wait_for(&hosts(&format!("{}:8080", to.addr)), "one two");
        }
        let through_vip =
            format!("docker exec $(docker ps -q -f name=app_poller) {}", hosts("web"));
        manager.wait_for(&through_vip, "one two");
        manager.run("ip -s xfrm state | grep -E '[1-9][0-9]*\\(packets\\)'");
    }
}
