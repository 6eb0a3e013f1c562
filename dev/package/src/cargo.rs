//! Runs Cargo and rustc.

use std::{path::Path, process::Command};

use anyhow::{Context as _, ensure};

/// Separates the flags in `CARGO_ENCODED_RUSTFLAGS`, so that a path may have spaces.
const FLAG_SEPARATOR: &str = "\x1f";

/// A Cargo command in the workspace. Spaces separate its arguments.
pub fn command(workspace: &Path, arguments: &str) -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(workspace).args(arguments.split(' ')).arg("--locked");
    // On arm64, kernels have pages of up to 64 KiB. The allocator must know the largest.
    cargo.env("AARCH64_UNKNOWN_LINUX_GNU_JEMALLOC_SYS_WITH_LG_PAGE", "16");
    cargo
}

/// Passes flags to rustc, after those that the user has set in a variable.
pub fn add_rustflags(cargo: &mut Command, added: &[&str]) {
    let encoded = std::env::var("CARGO_ENCODED_RUSTFLAGS");
    let plain = std::env::var("RUSTFLAGS").unwrap_or_default();
    let mut flags: Vec<&str> = match &encoded {
        Ok(encoded) => encoded.split_terminator(FLAG_SEPARATOR).collect(),
        Err(_) => plain.split_whitespace().collect(),
    };
    flags.extend(added);
    cargo.env("CARGO_ENCODED_RUSTFLAGS", flags.join(FLAG_SEPARATOR));
}

/// Runs a program with the terminal of this one.
pub fn run(command: &mut Command) -> anyhow::Result<()> {
    let program = Path::new(command.get_program()).display().to_string();
    let status = command.status().with_context(|| format!("cannot run {program}"))?;
    ensure!(status.success(), "{program} has failed ({status})");
    Ok(())
}

/// Runs rustc with these arguments and returns its output.
pub fn rustc(workspace: &Path, arguments: &[&str]) -> anyhow::Result<String> {
    let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    let output =
        rustc.current_dir(workspace).args(arguments).output().context("cannot run rustc")?;
    ensure!(output.status.success(), "rustc {} has failed", arguments.join(" "));
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
