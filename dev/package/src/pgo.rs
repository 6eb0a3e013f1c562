//! Profile-guided optimization: builds a `skepd` that counts its branches and calls, runs
//! `skep-bench train` on it, and merges the counts into a profile for the final build.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Context as _;

use crate::cargo;

/// The profile names each function by a hash of Cargo's profile and target, so both builds must
/// have the same. Flags are not in that hash, and these save the time of link-time optimization.
const INSTRUMENT_FLAGS: [&str; 4] =
    ["-Cprofile-generate", "-Clto=off", "-Clinker-plugin-lto=no", "-Cembed-bitcode=no"];

/// Code that must be fast, but needs a real engine and so is not trained: the copies of volumes. A
/// function that is missing from the profile is optimized as usual, one that never ran for size.
const UNTRAINED: &str = "skep_folder_copy|twox_hash";

/// Creates the profile for a build with this `--target`. Returns its file.
pub fn profile(workspace: &Path, target: &str) -> anyhow::Result<PathBuf> {
    let profdata = find_profdata(workspace)?;
    let folder = workspace.join("target/pgo");
    let counts = folder.join("counts");

    let mut build =
        cargo::command(workspace, &format!("build --profile dist --target {target} --bin skepd"));
    cargo::add_rustflags(&mut build, &INSTRUMENT_FLAGS);
    cargo::run(build.arg("--target-dir").arg(&folder))?;

    if counts.exists() {
        fs::remove_dir_all(&counts)
            .with_context(|| format!("cannot remove {}", counts.display()))?;
    }
    let mut train = cargo::command(workspace, "run --package skep-bench");
    train.args(["--", "train", "--skepd"]).arg(folder.join(target).join("dist/skepd"));
    train.env("LLVM_PROFILE_FILE", counts.join("%p.profraw"));
    cargo::run(&mut train).context("the training has failed")?;

    let profile = folder.join("skepd.profdata");
    let mut merge = Command::new(profdata);
    merge.args(["merge", "--no-function", UNTRAINED, "--output"]).args([&profile, &counts]);
    cargo::run(&mut merge)?;
    Ok(profile)
}

/// The `llvm-profdata` of rustup, or else one in `PATH` that reads the counts of this rustc.
fn find_profdata(workspace: &Path) -> anyhow::Result<PathBuf> {
    let libraries = cargo::rustc(workspace, &["--print", "target-libdir"])?;
    let of_rustup = Path::new(&libraries).with_file_name("bin").join("llvm-profdata");
    if of_rustup.is_file() {
        return Ok(of_rustup);
    }
    let rustc = cargo::rustc(workspace, &["--version", "--verbose"])?;
    let wanted = llvm_major(&rustc).context("rustc does not print its version of LLVM")?;
    let has_version = |program: &String| {
        let output = Command::new(program).args(["merge", "--version"]).output();
        output.is_ok_and(|output| {
            llvm_major(&String::from_utf8_lossy(&output.stdout)) == Some(wanted)
        })
    };
    let found =
        [format!("llvm-profdata-{wanted}"), "llvm-profdata".into()].into_iter().find(has_version);
    found.map(PathBuf::from).with_context(|| {
        format!("--pgo needs llvm-profdata of LLVM {wanted}; run 'rustup component add llvm-tools'")
    })
}

/// Reads the output of `rustc --version --verbose`, or the version of an LLVM tool.
fn llvm_major(printed: &str) -> Option<u32> {
    let (_, version) = printed.split_once("LLVM version")?;
    version.trim_start_matches([':', ' ']).split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_of_llvm_is_read_from_rustc_and_from_its_tools() {
        for (printed, major) in [
            ("release: 1.95.0\nLLVM version: 22.1.2", Some(22)),
            ("LLVM (http://llvm.org/):\n  LLVM version 22.1.2\n  Optimized build.\n", Some(22)),
            ("Debian LLVM version 14.0.6\n", Some(14)),
            ("llvm-profdata: Unknown command!", None),
        ] {
            assert_eq!(llvm_major(printed), major, "{printed}");
        }
    }
}
