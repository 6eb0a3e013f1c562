//! From three machines without Docker to a site, and to the next version, all from a laptop.

use std::{
    fs,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use skep_testkit::command::run;

use crate::{
    check_requirements,
    encryption::{TRAEFIK, import_traefik},
    guest::{Guest, Lab},
    import_image, released_package,
    support::packages,
};

/// 0.8.0
const RELEASE: &str = "c0604c8a";
const PASSWORD: &str = "open sesame";
const CONTAINERS: &str = "docker ps --quiet | sort";
const VISIT_INTERVAL: Duration = Duration::from_millis(500);
const PROJECT: &str = "name: shop
services:
  web:
    image: 127.0.0.1:1/test
    command: [sh, -c, 'echo open > index.html; exec httpd -f']
    labels: {skep.https: 'shop.example.org:80'}
    deploy: {replicas: 3}";

#[test]
#[ignore = "boots three virtual machines, which takes minutes: cargo vm-test"]
fn three_bare_machines_get_a_site_and_an_upgrade() {
    check_requirements();
    let lab = Lab::new("over-ssh");
    let guests = [lab.start("one", 1), lab.start("two", 2), lab.start("three", 3)];
    let (folder, [package]) = packages(["deb"]);
    let released = released_package(folder.path(), RELEASE);
    let laptop = |script: &str| {
        let mut shell = lab.laptop(folder.path(), &folder.path().join("programs"));
        run(shell.arg(script).env("SKEP_SUDO_PASSWORD", PASSWORD))
    };
    let show = |script: &str| println!("{}", laptop(&format!("exec 2>&1; {script}")).unwrap());
    show(&format!(
        "mkdir old; mv {} old/skep_0.8.0_amd64.deb; cd old; sha256sum *.deb > SHA256SUMS",
        released.display()
    ));
    guests.iter().for_each(remove_docker);
    give_alice_a_password(&guests[1]);

    lab.step("swarm");
    show("skep swarm init ssh://root@192.0.2.1 --release old --yes --dispatcher-heartbeat 60s");
    show("skep node add ssh://alice@192.0.2.2 --manager --yes");
    show("skep node add ssh://root@192.0.2.3 --manager --yes");

    lab.step("site");
    for guest in &guests {
        import_image(guest);
        import_traefik(guest);
    }
    fs::write(folder.path().join("compose.yaml"), PROJECT).unwrap();
    show(&format!("SKEP_RESOLVE_IMAGE=never skep proxy enable --quiet --image {TRAEFIK}"));
    show("skep up --quiet --pull never");
    let visit = |guest: &str| {
        format!("curl -fksS -m 60 --resolve shop.example.org:443:{guest} https://shop.example.org")
    };
    guests.iter().for_each(|guest| guest.wait_for(&visit(&guest.addr), "open"));
    let before = guests.each_ref().map(|guest| guest.run(CONTAINERS));

    lab.step("upgrade");
    let mut visitor = lab.laptop(folder.path(), folder.path());
    visitor.arg(guests.each_ref().map(|guest| visit(&guest.addr)).join("; "));
    let is_over = AtomicBool::new(false);
    let (printed, visits) = thread::scope(|scope| {
        let visits = scope.spawn(|| {
            let mut results = Vec::new();
            while !is_over.load(Ordering::Relaxed) {
                results.push(run(&mut visitor).map_err(|error| error.to_string()));
                thread::sleep(VISIT_INTERVAL);
            }
            results
        });
        // The lab has no CA, so the site's certificate is a problem.
        let new = package.parent().unwrap().display();
        let printed = laptop(&format!("skep swarm upgrade --yes --force {new} 2>&1"));
        is_over.store(true, Ordering::Relaxed);
        (printed, visits.join().unwrap())
    });

    for guest in guests.iter().filter(|_| printed.is_err()) {
        println!("{}: {}", guest.addr, guest.run("journalctl -u skepd -n 60 -o short"));
    }
    println!("{}\n{} visits of each machine", printed.unwrap(), visits.len());
    assert_eq!(Vec::from_iter(visits.iter().filter_map(|visit| visit.as_ref().err())), [""; 0]);
    assert_eq!(guests.each_ref().map(|guest| guest.run(CONTAINERS)), before);
    for guest in &guests {
        guest.expect("skep status | awk '/^Version/ { print $2 }'", env!("CARGO_PKG_VERSION"));
    }
    guests[0].wait_for("skep raft status | awk '/^May fail/ { print $3 }'", "1");
    lab.step("end");
    lab.finish();
}

fn remove_docker(guest: &Guest) {
    guest.wait_for_boot();
    guest.run(
        "systemctl stop docker.socket docker
         dpkg --purge docker.io docker-cli docker-buildx docker-compose",
    );
}

fn give_alice_a_password(guest: &Guest) {
    guest.run(&format!(
        "echo 'alice:{PASSWORD}' | chpasswd; gpasswd --delete alice docker || true
         echo 'alice ALL=(ALL) ALL' > /etc/sudoers.d/alice
         cp -r .ssh ~alice; chown -R alice ~alice/.ssh"
    ));
}
