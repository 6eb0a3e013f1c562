//! One machine under the units: upgrades from 0.5.0 and 0.8.0, and the life of an application.

use std::path::Path;

use skep_testkit::{
    command::run,
    dashboard_process::{PACKAGES, SCRIPTS},
    packages::node_packages,
};

use crate::{
    NODES, SOURCES, check_requirements,
    guest::{Guest, Lab},
    prepare, upload_packages,
};

const RELEASE_0_5: &str = "77de5bd";
const RELEASE_0_8: &str = "c0604c8a";
const READY: &str = "one:Ready:Leader";
const CONTAINERS: &str = "docker --context default ps -q | sort";
const SHOP: &str = "curl -s -m 5 192.0.2.1:8080";
const DASHBOARD_PORT: u16 = 8377;

#[test]
#[ignore = "boots a virtual machine, which takes minutes: cargo vm-test"]
fn an_application_is_built_saved_and_restored() {
    check_requirements();
    let lab = Lab::new("application");
    let guest = lab.start("one", 1);
    prepare(&guest);
    upload_packages(&guest, RELEASE_0_5);

    lab.step("upgrade");
    upgrade(&guest);
    lab.step("build");
    upload_project(&guest);
    deploy(&guest, "first");
    deploy(&guest, "second");
    check_ipvs(&guest);
    lab.step("backup and restore");
    back_up(&guest);
    restore(&guest);
    lab.step("dashboard");
    use_dashboard(&guest);
    lab.finish();
}

#[test]
#[ignore = "boots a virtual machine, which takes minutes: cargo vm-test"]
fn a_project_and_a_backup_of_the_last_release_work_after_the_upgrade() {
    check_requirements();
    let lab = Lab::new("project");
    let guest = lab.start("one", 1);
    prepare(&guest);
    upload_packages(&guest, RELEASE_0_8);

    lab.step("project and backup with the release");
    start_released_swarm(&guest);
    upload_project(&guest);
    deploy(&guest, "first");
    back_up(&guest);
    guest.wait_for(&format!("{SHOP}/release"), "first");

    lab.step("upgrade");
    let containers = guest.run(CONTAINERS);
    install_this_version(&guest);
    guest.wait_for("skep exec shop_web /busybox cat /www/data/order", "saved");
    deploy(&guest, "first");
    guest.expect(CONTAINERS, &containers);

    lab.step("deployment and restore");
    deploy(&guest, "second");
    restore(&guest);
    lab.finish();
}

fn start_released_swarm(guest: &Guest) {
    guest.upload(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/install.sh"),
        "install.sh",
    );
    // The guest reaches no mirror.
    guest.run("echo 'APT::Install-Recommends false;' > /etc/apt/apt.conf.d/offline");
    install(guest, "released");
    guest.wait_for("skep status --format '{{.LocalNodeState}}'", "inactive");
    guest.run("skep swarm init --dispatcher-heartbeat 60s; skep docker-context enable");
    guest.wait_for(NODES, READY);
}

fn upgrade(guest: &Guest) {
    start_released_swarm(guest);
    guest.run(
        "skep service create --no-resolve-image --name old --sticky --stop-signal KILL \
         --mount type=volume,src=old,dst=/data 127.0.0.1:1/test sh -c 'echo row >> /data/rows; sleep 9999'",
    );
    let containers = guest.run(CONTAINERS);
    install_this_version(guest);
    guest.wait_for("skep exec old cat /data/rows", "row");
    guest.expect(CONTAINERS, &containers);
}

fn install_this_version(guest: &Guest) {
    // If this version changed one of these files too, dpkg would stop at a question.
    guest.run("echo '# edited' | tee -a /etc/default/skepd /etc/default/skep-dashboard");
    install(guest, "skep");
    guest.run("systemctl restart skepd");
    guest.wait_for(NODES, READY);
}

/// Makes a release of a package, and installs that with the script.
fn install(guest: &Guest, package: &str) {
    guest.run(&format!(
        "mkdir {package}; cd {package}; mv ../{package}.deb skep_1_amd64.deb
         sha256sum *.deb > SHA256SUMS; sh ../install.sh file://$PWD"
    ));
}

fn upload_project(guest: &Guest) {
    guest.run("mkdir shop; cp /opt/image/bin/busybox shop/");
    for name in ["compose.yaml", "Dockerfile"] {
        guest.upload(&Path::new(SOURCES).join("shop").join(name), &format!("shop/{name}"));
    }
}

/// No registry has the image, and the engine must pull it from `skepd`.
fn deploy(guest: &Guest, release: &str) {
    guest.run(&format!("cd shop; echo {release} > release; skep up --quiet"));
    guest.wait_for(&format!("{SHOP}/release"), release);
}

/// Checks that the project has a virtual IP and an ingress port, since the kernel can load IPVS.
fn check_ipvs(guest: &Guest) {
    let modes = "{{.Spec.EndpointSpec.Mode}} {{range .Endpoint.Ports}}{{.PublishMode}}{{end}}";
    guest.expect(&format!("skep service inspect --format '{modes}' shop_web"), "vip ingress");
}

fn write_order(guest: &Guest, text: &str) {
    guest.run(&format!("skep exec shop_web /busybox sh -c 'echo {text} > /www/data/order'"));
}

fn back_up(guest: &Guest) {
    write_order(guest, "saved");
    guest.run(
        "echo secret > password; mkdir /mnt/backups
         skep backup repository add --password-file password /mnt/backups
         skep backup run --quiet",
    );
}

fn restore(guest: &Guest) {
    write_order(guest, "later");
    guest.run("skep volume restore --quiet --stop shop_data");
    guest.wait_for(&format!("{SHOP}/data/order"), "saved");
}

fn use_dashboard(guest: &Guest) {
    let packages = node_packages(env!("CARGO_TARGET_TMPDIR").as_ref(), "browser", &PACKAGES);
    guest.run(
        "systemctl start skep-dashboard; skep stack allow blog host=blog.example.org
         skep user create ci; skep user grant ci deployer --stack blog",
    );
    let token = guest.run("skep user token ci");
    let links = "grep -o 'http://.*#.*' /run/skep-dashboard.link";
    guest.wait_for(&format!("{links} | wc -l"), "1");
    let mut browser = guest.with_port(DASHBOARD_PORT, "node");
    browser.arg(Path::new(SCRIPTS).join("installed.js")).arg(guest.run(links));
    run(browser.arg(packages.unwrap()).env("TOKEN", token)).unwrap();
    guest.wait_for("skep volume ls --kept | grep -c blog_data", "1");
    guest.expect("skep audit --refused --user ci | awk '/Backup|Repository/'", "");
}
