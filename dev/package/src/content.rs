//! The files that every package has.

use std::{fs, path::Path, process::Command};

use anyhow::{Context as _, ensure};

/// A file to install.
#[derive(Debug)]
pub struct InstalledFile {
    /// The path at which the file is installed, without the leading slash.
    pub path: String,
    /// The permissions.
    pub mode: u32,
    /// The content of the file.
    pub data: Vec<u8>,
}

/// All files.
#[derive(Debug)]
pub struct Content {
    /// The files to install, in the order in which the package lists them.
    pub files: Vec<InstalledFile>,
}

/// Folder of the files with options, where the systemd units read them.
pub const OPTIONS: &str = "etc/default/";
/// The systemd units; only the first one starts by itself.
const UNITS: [&str; 3] = ["skepd", "skep-dashboard", "skep-shutdown"];
/// The systemd units that have their own file of options.
const CONFIGURED_UNITS: [&str; 2] = ["skepd", "skep-dashboard"];
/// Where the units in `deploy/` expect the programs.
const UNIT_PREFIX: &str = "/usr/local/bin/";

impl Content {
    /// The programs, their units and options, completions, the manual and the licence. `prefix` is
    /// `usr` or `usr/local`. `skep` writes the completions, so it must run on this machine.
    pub fn collect(
        programs: &Path,
        skep: &Path,
        workspace: &Path,
        prefix: &str,
    ) -> anyhow::Result<Content> {
        let deploy = workspace.join("deploy");

        let (zsh, licence) = match prefix {
            "usr" => ("share/zsh/vendor-completions", "share/doc/skep/copyright"),
            _ => ("share/zsh/site-functions", "share/doc/skep/LICENSE"),
        };
        let below = |path: &str| format!("{prefix}/{path}");
        let file = |path: String, mode, data| InstalledFile { path, mode, data };
        let mut files = vec![
            file(below("bin/skepd"), 0o755, read(&programs.join("skepd"))?),
            file(below("bin/skep"), 0o755, read(&programs.join("skep"))?),
            file(
                below("lib/systemd/system/skepd.socket"),
                0o644,
                read(&deploy.join("systemd/skepd.socket"))?,
            ),
            file(
                below("lib/systemd/system/wg-quick@.service.d/skep.conf"),
                0o644,
                read(&deploy.join("systemd/wg-quick.conf"))?,
            ),
            file(
                "etc/needrestart/conf.d/skep.conf".to_owned(),
                0o644,
                read(&deploy.join("needrestart.conf"))?,
            ),
            file(below(licence), 0o644, read(&workspace.join("LICENSE"))?),
        ];
        for name in UNITS {
            let unit = fs::read_to_string(deploy.join(format!("systemd/{name}.service")))
                .with_context(|| format!("cannot read the systemd unit of {name}"))?;
            ensure!(
                unit.contains(UNIT_PREFIX),
                "the unit of {name} starts nothing in {UNIT_PREFIX}"
            );
            let unit = unit.replace(UNIT_PREFIX, &format!("/{prefix}/bin/"));
            files.push(file(
                below(&format!("lib/systemd/system/{name}.service")),
                0o644,
                unit.into_bytes(),
            ));
        }
        for name in CONFIGURED_UNITS {
            // They may name the file of an unlock key, or hold a join token.
            let options = read(&deploy.join(format!("systemd/{name}.default")))?;
            files.push(file(format!("{OPTIONS}{name}"), 0o600, options));
        }
        for (path, shell) in [
            ("share/bash-completion/completions/skep", "bash"),
            (&*format!("{zsh}/_skep"), "zsh"),
            ("share/fish/vendor_completions.d/skep.fish", "fish"),
        ] {
            files.push(file(below(path), 0o644, completion(skep, shell)?));
        }
        files.extend(crate::manual::files(workspace, prefix).context("cannot read the manual")?);
        Ok(Content { files })
    }
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

fn completion(skep: &Path, shell: &str) -> anyhow::Result<Vec<u8>> {
    let output = Command::new(skep).args(["completion", shell]).output();
    let output = output.with_context(|| format!("cannot run {}", skep.display()))?;
    ensure!(output.status.success(), "skep completion {shell} failed");
    Ok(output.stdout)
}
