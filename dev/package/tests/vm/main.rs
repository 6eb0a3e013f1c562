//! The Debian package in virtual machines with systemd, Docker Engine 26, IPVS and IPsec:
//! `cargo vm-test`.

mod guest;
#[path = "../support/mod.rs"]
mod support;
mod takeover;
mod upgrade;

use skep_testkit::requirements::missing;

use crate::guest::Guest;

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vm");
/// A slow engine repeats its request for a certificate, which leaves nodes without a name, also
/// with a stock manager.
const NODES: &str =
    "docker node ls --format '{{.Hostname}}:{{.Status}}:{{.ManagerStatus}}' | grep -v ^: | xargs";
const SOCKET_INODE: &str = "stat -c '%i %w' /run/skep/docker.sock";

/// These tests only run on request, so they never skip.
fn check_requirements() {
    let programs =
        ["qemu-system-x86_64", "debootstrap", "mke2fs", "ssh", "ip", "strip", "git", "xz"];
    assert_eq!(missing("tests in virtual machines", &programs), None);
}

/// Waits for a new guest, and gives it the container image.
fn prepare(guest: &Guest) {
    guest.wait_for_boot();
    guest.run("tar -C /opt/image -c . | docker import - 127.0.0.1:1/test");
}
