//! The scripts also work on machines that have uutils or BusyBox in place of GNU's programs.

use std::path::Path;

use skep_proto::version::CURRENT;
use skep_testkit::{
    released::previous_release,
    requirements::{missing_programs, skipped},
};

use super::{lab::Lab, start_containers};
use crate::docker::machines::machine::Machine;

/// Runs each script that goes over SSH, and both modes of `install.sh`. `name` is in the help text
/// of the programs.
async fn set_up_and_upgrade_twice(programs: &str, name: &str) {
    let Some(release) = previous_release() else { return };
    let Some(machines) = Machine::start(2).await else { return };
    let Some(lab) = Lab::new(&machines) else { return };
    lab.add_old_release(&release);
    lab.release("broken", CURRENT, Path::new(env!("CARGO_BIN_EXE_skepd")), "[ $# = 0 ] && exit 1");
    lab.replace_programs(programs);
    let [manager, worker] = &machines[..] else { panic!("two machines") };
    let help = "'mv --version; mv --help; true'";
    let printed = lab.laptop(&format!("ssh {} {help}", lab.address("root", 1)));
    assert!(printed.contains(name), "{printed}");

    manager.sh("chmod 750 /usr/local/bin");
    lab.laptop(&format!("skep swarm init {} --release old", lab.address("root", 0)));
    assert_eq!(manager.sh("stat -c %a /usr/local/bin"), "750", "an existing folder keeps its mode");

    let add = format!("skep node add {}", lab.address("root", 1));
    let listener = worker.sh("busybox httpd -f -p 7946 > /dev/null 2>&1 & echo $!");
    worker.sh_until("ss -ltn", ":7946");
    lab.refuses(&add, &["another program has its TCP port 7946"]);
    worker.sh(&format!("kill {listener}"));
    worker.sh_until("ss -ltn | grep -c :7946", "0");
    assert!(lab.laptop(&add).contains("testing overlay traffic"));
    let (before, old) = (start_containers(&lab), lab.versions(2));

    // The way back leaves a saved program, and installs the real one in place of the lab's script.
    // So the second upgrade replaces that saved program by one that has been deleted.
    lab.refuses("skep swarm upgrade --yes broken", &["did not start", "the upgrade has stopped"]);
    assert_eq!(lab.versions(2), old);
    lab.laptop("skep swarm upgrade --yes new");
    assert_eq!(lab.versions(2), [CURRENT; 2]);
    assert_eq!(lab.containers(), before);

    install_client(&lab);
}

fn install_client(lab: &Lab) {
    lab.laptop(&format!(
        "mkdir client; cd client
        tar -C ../new/usr/local/bin -czf skep-client-{CURRENT}-linux-$(uname -m)-glibc2.17.tar.gz skep
        sha256sum *.gz > SHA256SUMS"
    ));
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/install.sh");
    let install = format!("/bin/sh {script} --client {}/client /var/tmp/bin", lab.folder());
    let line = format!("{install} && {install} && ls -A /var/tmp/bin");
    let printed = lab.laptop(&format!("ssh {} '{line}'", lab.address("root", 1)));
    assert!(printed.contains(CURRENT) && printed.ends_with("\nskep"), "{printed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn machines_with_uutils_are_set_up_and_upgraded_twice() {
    if !skipped(missing_programs("the scripts with uutils", &["coreutils"])) {
        set_up_and_upgrade_twice("uutils", "uutils").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn machines_with_busybox_are_set_up_and_upgraded_twice() {
    set_up_and_upgrade_twice("busybox", "BusyBox").await;
}
