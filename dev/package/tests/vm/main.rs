//! The Debian package in virtual machines with systemd, Docker Engine 26, IPVS and IPsec:
//! `cargo vm-test`.

mod application;
mod encryption;
mod firewalls;
mod guest;
mod holders;
mod over_ssh;
mod reboots;
#[path = "../support/mod.rs"]
mod support;
mod takeover;
mod upgrade;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use skep_testkit::{command::run, requirements::missing};

use crate::{guest::Guest, support::packages};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vm");
/// A slow engine repeats its request for a certificate, which leaves nodes without a name, also
/// with a stock manager.
const NODES: &str =
    "docker node ls --format '{{.Hostname}}:{{.Status}}:{{.ManagerStatus}}' | grep -v ^: | xargs";
const SOCKET_INODE: &str = "stat -c '%i %w' /run/skep/docker.sock";

/// These tests only run on request, so they never skip.
fn check_requirements() {
    let programs = [
        "qemu-system-x86_64",
        "debootstrap",
        "mke2fs",
        "ssh",
        "ip",
        "strip",
        "git",
        "xz",
        "tcpdump",
    ];
    assert_eq!(missing("tests in virtual machines", &programs), None);
}

/// Waits for a new guest, and gives it the container image.
fn prepare(guest: &Guest) {
    guest.wait_for_boot();
    import_image(guest);
}

fn import_image(guest: &Guest) {
    guest.run("tar -C /opt/image -c . | docker import - 127.0.0.1:1/test");
}

/// Gives a guest this version as `skep.deb`, and the release of a commit as `released.deb`.
fn upload_packages(guest: &Guest, commit: &str) {
    let (folder, [package]) = packages(["deb"]);
    guest.upload(&package, "skep.deb");
    guest.upload(&released_package(folder.path(), commit), "released.deb");
}

/// Builds the Debian package of a release in this folder.
fn released_package(folder: &Path, commit: &str) -> PathBuf {
    let releases = env::var_os("SKEP_TEST_RELEASED")
        .expect("set SKEP_TEST_RELEASED; see docs/contributing/testing.md");
    let release = fs::canonicalize(releases).unwrap().join(commit);
    let script = Path::new(SOURCES).join("scripts/released-package.sh");
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    run(Command::new("sh").current_dir(folder).args([script, repository, release])).unwrap();
    folder.join("released.deb")
}
