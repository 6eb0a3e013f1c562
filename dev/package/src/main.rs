//! Builds the packages of a release: `cargo packages`.
//!
//! `content` says which files a package has, `needs` reads off the programs what they need from the
//! system, and `debian` and `tarball` write the two formats. The files themselves are in `deploy/`.

#![forbid(unsafe_code)]

mod content;
mod debian;
mod manual;
mod needs;
mod tarball;

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, ensure};
use clap::{Parser, ValueEnum};

use crate::{content::Content, needs::Needs};

/// Build the packages of a release: a Debian package and an archive for other systems.
///
/// Builds the programs for a release first, which takes minutes.
#[derive(Debug, Parser)]
#[command(name = "cargo packages")]
struct Options {
    /// Which packages to build.
    #[arg(value_enum, default_values_t = [Format::Deb, Format::Tar])]
    formats: Vec<Format>,
    /// Package the skepd and skep in this folder instead of building them.
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Build programs that run on any Linux with glibc 2.17 or newer; needs cargo-zigbuild.
    #[arg(long, value_name = "ARCHITECTURE", value_parser = ["x86_64", "aarch64"], conflicts_with = "programs")]
    portable: Option<String>,
    /// Folder for the packages.
    #[arg(long, value_name = "DIR", default_value = "target/packages")]
    out: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// For Debian, Ubuntu and their relatives.
    Deb,
    /// A compressed archive for any Linux with the C library that its name says.
    Tar,
}

fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let workspace =
        Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).context("no workspace")?;
    let programs = match options.programs {
        Some(folder) => folder,
        None => build(workspace, options.portable.as_deref())?,
    };
    let needs = Needs::of(&[programs.join("skepd"), programs.join("skep")])?;
    let skep = if needs.architecture == std::env::consts::ARCH {
        programs.join("skep")
    } else {
        cargo(workspace, "build --bin skep")?;
        workspace.join("target/debug/skep")
    };
    std::fs::create_dir_all(&options.out)
        .with_context(|| format!("cannot create {}", options.out.display()))?;
    for format in options.formats {
        let prefix = match format {
            Format::Deb => "usr",
            Format::Tar => "usr/local",
        };
        let content = Content::collect(&programs, &skep, workspace, prefix)?;
        let path = match format {
            Format::Deb => debian::write(&options.out, &content, &needs, workspace)?,
            Format::Tar => tarball::write(&options.out, &content, &needs)?,
        };
        println!("{}", path.display());
    }
    Ok(())
}

/// Builds the programs for a release. Returns their folder.
fn build(workspace: &Path, portable: Option<&str>) -> anyhow::Result<PathBuf> {
    const PROGRAMS: &str = "--profile dist --bin skepd --bin skep";
    let Some(architecture) = portable else {
        cargo(workspace, &format!("build {PROGRAMS}"))?;
        return Ok(workspace.join("target/dist"));
    };
    let target = format!("{architecture}-unknown-linux-gnu");
    cargo(workspace, &format!("zigbuild --target {target}.2.17 {PROGRAMS}")).with_context(
        || format!("this needs 'pip install cargo-zigbuild' and 'rustup target add {target}'"),
    )?;
    Ok(workspace.join("target").join(target).join("dist"))
}

fn cargo(workspace: &Path, arguments: &str) -> anyhow::Result<()> {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(workspace).args(arguments.split(' ')).arg("--locked");
    // On arm64, kernels have pages of up to 64 KiB. The allocator must know the largest.
    cargo.env("AARCH64_UNKNOWN_LINUX_GNU_JEMALLOC_SYS_WITH_LG_PAGE", "16");
    ensure!(cargo.status().context("cannot run cargo")?.success(), "the build failed");
    Ok(())
}
