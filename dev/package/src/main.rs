//! Builds the packages of a release: `cargo packages`.
//!
//! `programs` builds the programs, `content` says which files a package has, `needs` reads off the
//! programs what they need from the system, and `debian` and `tarball` write the two formats, and
//! `checksums` lists them for `deploy/install.sh`. The files themselves are in `deploy/`.

#![forbid(unsafe_code)]

mod cargo;
mod checksums;
mod content;
mod debian;
mod manual;
mod needs;
mod pgo;
mod programs;
mod tarball;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Parser, ValueEnum};

use crate::{content::Content, needs::Needs};

/// Build the packages of a release: a Debian package, an archive for other systems, an archive of
/// the client, their checksums, and the installation script.
///
/// Builds the programs for a release first, which takes minutes.
#[derive(Debug, Parser)]
#[command(name = "cargo packages")]
struct Options {
    /// Which packages to build.
    #[arg(value_enum, default_values_t = [Format::Deb, Format::Tar, Format::Client])]
    formats: Vec<Format>,
    /// Package the skepd and skep in this folder instead of building them.
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Build programs that run on any Linux with glibc 2.17 or newer; needs cargo-zigbuild.
    #[arg(long, value_name = "ARCHITECTURE", value_parser = ["x86_64", "aarch64"], conflicts_with = "programs")]
    portable: Option<String>,
    /// Use profile-guided optimization: skepd is faster, and is built twice.
    #[arg(long, conflicts_with = "programs")]
    pgo: bool,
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
    /// An archive with only `skep`, for laptops and CI.
    Client,
}

fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let workspace =
        Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).context("no workspace")?;
    let programs = match options.programs {
        Some(folder) => folder,
        None => programs::build(workspace, options.portable.as_deref(), options.pgo)?,
    };
    let needs = Needs::of(&[programs.join("skepd"), programs.join("skep")])?;

    let skep = if needs.architecture == std::env::consts::ARCH {
        programs.join("skep")
    } else {
        cargo::run(&mut cargo::command(workspace, "build --bin skep"))?;
        workspace.join("target/debug/skep")
    };

    std::fs::create_dir_all(&options.out)
        .with_context(|| format!("cannot create {}", options.out.display()))?;
    for format in options.formats {
        let prefix = match format {
            Format::Deb => "usr",
            Format::Tar | Format::Client => "usr/local",
        };
        let content = Content::collect(&programs, &skep, workspace, prefix)?;
        let path = match format {
            Format::Deb => debian::write(&options.out, &content, &needs, workspace)?,
            Format::Tar => tarball::write(&options.out, &content, &needs)?,
            Format::Client => tarball::write_client(&options.out, &content, &needs)?,
        };
        println!("{}", path.display());
    }

    std::fs::copy(workspace.join("deploy/install.sh"), options.out.join("install.sh"))
        .context("cannot copy the installation script")?;
    checksums::write(&options.out).context("cannot write the checksums")
}
