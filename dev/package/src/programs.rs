//! Builds the programs of a release.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use crate::{cargo, pgo};

const PROGRAMS: &str = "--profile dist --bin skepd --bin skep";

/// Builds `skepd` and `skep`, for an architecture with an old C library if `portable` names one.
/// Returns their folder.
pub fn build(workspace: &Path, portable: Option<&str>, uses_pgo: bool) -> anyhow::Result<PathBuf> {
    let (arguments, target) = match portable {
        Some(architecture) => {
            ensure!(
                !uses_pgo || architecture == std::env::consts::ARCH,
                "--pgo runs the programs; use it on a machine with {architecture}"
            );
            let target = format!("{architecture}-unknown-linux-gnu");
            (format!("zigbuild --target {target}.2.17 {PROGRAMS}"), target)
        }
        // With a target, the flags do not apply to build scripts and macros.
        None if uses_pgo => {
            let target = cargo::rustc(workspace, &["--print", "host-tuple"])?;
            (format!("build --target {target} {PROGRAMS}"), target)
        }
        None => (format!("build {PROGRAMS}"), String::new()),
    };
    let mut build = cargo::command(workspace, &arguments);
    if uses_pgo {
        let flag = format!("-Cprofile-use={}", pgo::profile(workspace, &target)?.display());
        cargo::add_rustflags(&mut build, &[&flag]);
    }
    let built = cargo::run(&mut build);
    match portable {
        Some(_) => built.with_context(|| {
            let musl = target.replace("-gnu", "-musl");
            format!(
                "this needs 'pip install cargo-zigbuild' and 'rustup target add {target} {musl}'"
            )
        })?,
        None => built?,
    }
    Ok(workspace.join("target").join(target).join("dist"))
}
