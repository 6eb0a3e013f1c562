//! `swarm init ssh://…`, `node add` and `swarm upgrade`, through a real `sshd` and on real engines.
//! A script stands in for systemd; the tests in virtual machines have the real one, and apt.

pub mod lab;
mod nat;
mod other_programs;

use std::path::Path;

use skep_proto::version::{CURRENT, OLDEST_SUPPORTED};
use skep_testkit::released::previous_release;

use self::lab::Lab;
use super::machine::{IMAGE, Machine};

const PASSWORD: &str = "SKEP_SUDO_PASSWORD='open sesame'";

/// Runs a container on each machine, and returns their IDs.
fn start_containers(lab: &Lab) -> Vec<String> {
    lab.laptop(&format!(
        "skep service create --quiet --no-resolve-image --mode global --name box {IMAGE} sleep 9999"
    ));
    lab.containers()
}

#[track_caller]
fn assert_one_manager_may_fail(manager: &Machine) {
    manager.sh_until("skep raft status | tr -s ' '", "May fail: 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_command_finishes_when_it_is_repeated_after_lost_connections() {
    let Some(release) = previous_release() else { return };
    let Some(machines) = Machine::start(3).await else { return };
    let Some(lab) = Lab::new(&machines) else { return };
    lab.add_old_release(&release);

    lab.repeat_with_cuts(&format!("skep swarm init {} --release old", lab.address("root", 0)));
    lab.laptop(&format!("{PASSWORD} skep node add {} --manager", lab.address("ann", 1)));
    lab.repeat_with_cuts(&format!("skep node add {} --manager", lab.address("root", 2)));
    assert_one_manager_may_fail(&machines[0]);
    assert_eq!(lab.laptop("skep node ls --quiet | wc -l"), "3");
    let before = start_containers(&lab);

    // Each machine is reached before the first one changes.
    lab.refuses("skep swarm upgrade --yes new", &["nothing was changed", "SKEP_SUDO_PASSWORD"]);
    assert!(lab.versions(3).iter().all(|version| version != CURRENT));
    lab.repeat_with_cuts(&format!("{PASSWORD} skep swarm upgrade --yes new"));

    assert_eq!(lab.versions(3), [CURRENT; 3]);
    assert_eq!(lab.containers(), before);
    assert_one_manager_may_fail(&machines[0]);
    let written = "find /var/backups -type f -printf '%T@\n'";
    let backups = String::from_iter(machines.iter().map(|machine| machine.sh(written)));
    for machine in &machines {
        let started = machine.sh("stat --format %.9Y /run/skepd.pid");
        assert!(backups.parse::<f64>().unwrap() < started.parse().unwrap(), "it is from before");
    }
    let daily = format!("{PASSWORD} skep --address {} service ls", lab.address("ann", 1));
    assert!(lab.laptop(&daily).contains("box"));
    let arguments = lab.laptop("cat arguments");
    assert!(!arguments.contains("SWMTKN") && !arguments.contains("sesame"));
}

/// Returns what an installation or a join would change.
fn fingerprint(machine: &Machine) -> String {
    machine.sh(
        "find /usr/local /var/cache /var/backups /var/tmp /etc/docker /var/lib/skep 2> /dev/null | sort
        docker -H unix:///var/run/docker.sock info -f '{{.Swarm.NodeID}}'; iptables -S INPUT",
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn each_obstacle_leaves_the_machine_unchanged() {
    let Some(machines) = Machine::start_with(&[&[], &[], &["--live-restore"]]).await else {
        return;
    };
    let Some(lab) = Lab::new(&machines) else { return };
    let init = format!("skep swarm init {} --release {}", lab.address("root", 0), lab.serve("new"));
    lab.refuses(&init, &["nothing was changed", "cannot download"]);
    machines[0]
        .sh(&format!("cat {}/server.pem >> /etc/ssl/certs/ca-certificates.crt", lab.folder()));
    lab.laptop(&init);
    lab.laptop(
        "cp -r new damaged; echo >> damaged/*.gz
        mkdir foreign; cp new/*.gz foreign/skep-9.0.0-linux-riscv64-glibc2.17.tar.gz
        cd foreign; sha256sum *.gz > SHA256SUMS",
    );
    let add = |user, number| format!("skep node add --manager {}", lab.address(user, number));
    let refused = |number: usize, command: &str, texts: &[&str]| {
        let before = fingerprint(&machines[number]);
        lab.refuses(command, texts);
        assert_eq!(fingerprint(&machines[number]), before, "{command}");
    };

    refused(1, &format!("{PASSWORD} {}", add("bob", 1)), &["to be root, or to have sudo"]);
    refused(1, &format!("SKEP_SUDO_PASSWORD=wrong {}", add("ann", 1)), &["refused the password"]);
    refused(1, &format!("{} --release damaged", add("root", 1)), &["does not have the checksum"]);
    refused(1, &format!("{} --release foreign", add("root", 1)), &["no package for it"]);

    // One examination lists all.
    machines[2].sh(r#"rmdir /run/systemd/system
        printf '#!/bin/sh\nexec /bin/date -d "1 hour ago" "$@"\n' | install /dev/stdin /usr/local/bin/date
        iptables -A INPUT -p tcp --dport 2377 -j DROP; iptables -A OUTPUT -p tcp --dport 7946 -j DROP"#);
    let texts = ["systemd", "live-restore", "s behind", "its TCP port 2377", "reach TCP port 7946"];
    refused(2, &add("root", 2), &texts);

    let second = &machines[1];
    second.engine_docker(&["swarm", "init"]).unwrap();
    refused(1, &add("root", 1), &["in another swarm; run 'docker swarm leave'"]);
    second.engine_docker(&["swarm", "leave", "--force"]).unwrap();

    // UDP can be tested only after the join.
    second.sh("iptables -I INPUT -p udp --dport 4789 -j DROP");
    lab.refuses(&add("root", 1), &["no overlay traffic", "Open UDP port 4789"]);
    second.sh("iptables -D INPUT -p udp --dport 4789 -j DROP");
    assert!(lab.laptop(&add("root", 1)).ends_with("is a manager of the swarm, and ready."));

    // The machine leaves, and nobody removes its node.
    lab.laptop(&format!("skep node demote {}", second.host().name()));
    second.sh_until("skep swarm leave && echo is out", "is out");
    lab.release(
        "older",
        &format!("{OLDEST_SUPPORTED}.0"),
        Path::new(env!("CARGO_BIN_EXE_skepd")),
        "",
    );
    let command = format!("{} --release older", add("root", 1));
    refused(1, &command, &["the swarm runs the newer", "still has a node"]);
    let advice =
        lab.laptop(&format!("{} 2>&1 | grep -o 'skep node rm [a-z0-9]*' || true", add("root", 1)));
    machines[0].sh_until(&format!("{advice} && echo is gone"), "is gone");
    lab.laptop(&add("root", 1));
}

/// The swarm is locked, its machines were added by hand, and one of them has no `skepd`.
#[tokio::test(flavor = "multi_thread")]
async fn a_version_that_does_not_start_costs_no_quorum() {
    let Some(release) = previous_release() else { return };
    let Some(machines) = Machine::start(4).await else { return };
    let Some(lab) = Lab::new(&machines) else { return };
    lab.add_old_release(&release);
    let skepd = Path::new(env!("CARGO_BIN_EXE_skepd"));
    lab.release("broken", CURRENT, skepd, "[ $# = 0 ] && exit 1");

    let [first, followers @ .., worker] = &machines[..] else { panic!("four machines") };
    let install = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/install.sh");
    for machine in &machines[..3] {
        machine.sh(&format!("PATH=/usr/local/bin:$PATH sh {install} {}/old", lab.folder()));
    }
    first.sh("skep swarm init --autolock");
    followers.iter().for_each(|machine| machine.join(first, "manager"));
    worker.join_engine(first, &first.sh("skep swarm join-token --quiet worker"));
    first.sh_until("skep node ls | grep -c Ready", "4");
    let repeated = lab.laptop(&format!("skep swarm init --autolock {}", lab.address("root", 0)));
    assert!(repeated.contains(&first.sh("skep swarm unlock-key --quiet")), "{repeated}");
    let before = start_containers(&lab);
    let old = lab.versions(3);

    let plan = lab.laptop("skep swarm upgrade --dry-run new");
    assert!(plan.contains("What changes in") && plan.contains("has no skepd"), "{plan}");
    lab.refuses("skep swarm upgrade new", &["nothing was changed", "--yes"]);
    lab.refuses("skep swarm upgrade --yes broken", &["did not start", "the upgrade has stopped"]);
    assert_eq!(lab.versions(3), old);
    assert_one_manager_may_fail(&machines[0]);

    let printed = lab.laptop("skep swarm upgrade --yes new");
    assert_eq!(lab.versions(3), [CURRENT; 3]);
    assert_eq!(lab.containers(), before);
    assert_one_manager_may_fail(&machines[0]);
    assert!(printed.contains("with the unlock key as its passphrase"), "{printed}");
    assert!(lab.laptop("skep swarm upgrade new").ends_with("run this release already."));
    assert!(!lab.laptop("cat arguments").contains("SWMKEY"));
}
