//! Builds the holder as a static program, which `skepd` contains. It runs in the images of users,
//! and must load nothing from them.

use std::{env, fs, path::PathBuf, process::Command};

/// The settings of the outer build, which are for `skepd` alone.
const OUTER_SETTINGS: [&str; 3] = ["RUSTC_WORKSPACE_WRAPPER", "RUSTFLAGS", "CARGO_BUILD_TARGET"];

fn main() {
    println!("cargo::rerun-if-changed=../../docker/holder/src");
    println!("cargo::rerun-if-changed=../../docker/holder/Cargo.toml");
    println!("cargo::rerun-if-changed=../../docker/types/src");
    println!("cargo::rerun-if-changed=../../lib/netlink/src");
    let variable = |name| env::var(name).expect("Cargo sets it for build scripts");
    let out = PathBuf::from(variable("OUT_DIR"));

    // Rust's target for musl needs no C library or linker on this machine, also across
    // architectures.
    let musl = variable("TARGET").replace("-gnu", "-musl");
    let (target, flags) = if is_installed(&variable("RUSTC"), &musl) {
        (musl, "-Ctarget-feature=+crt-static\x1f-Clinker=rust-lld")
    } else {
        (variable("TARGET"), "-Ctarget-feature=+crt-static")
    };

    let mut cargo = Command::new(variable("CARGO"));
    cargo.args(["build", "--locked", "--package=skep-holder", "--profile=holder", "--target"]);
    cargo.arg(&target).arg("--target-dir").arg(&out).env("CARGO_ENCODED_RUSTFLAGS", flags);
    // cargo-zigbuild sets a linker that cannot link glibc statically.
    let linker = format!("CARGO_TARGET_{}_LINKER", target.to_uppercase().replace('-', "_"));
    for name in OUTER_SETTINGS.into_iter().chain([linker.as_str()]) {
        cargo.env_remove(name);
    }
    assert!(
        cargo.status().is_ok_and(|status| status.success()),
        "cannot build the holder; run 'rustup target add {}', or install the static C library",
        target.replace("-gnu", "-musl")
    );
    fs::copy(out.join(target).join("holder/skep-holder"), out.join("skep-holder"))
        .expect("Cargo has built it");
}

fn is_installed(rustc: &str, target: &str) -> bool {
    let printed = Command::new(rustc).args(["--print=target-libdir", "--target", target]).output();
    printed.is_ok_and(|it| PathBuf::from(String::from_utf8_lossy(&it.stdout).trim()).is_dir())
}
