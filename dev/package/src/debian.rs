//! A Debian package: an `ar` archive of the format's version, the control files, and the files to
//! install.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

use anyhow::Context as _;

use crate::{
    content::{Content, InstalledFile},
    needs::Needs,
    tarball::archive,
};

/// Scripts that dpkg runs, in `deploy/debian`.
const SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];

/// Writes the package.
pub fn write(
    out: &Path,
    content: &Content,
    needs: &Needs,
    workspace: &Path,
) -> anyhow::Result<PathBuf> {
    let architecture = match needs.architecture {
        "x86_64" => "amd64",
        _ => "arm64",
    };
    let version = env!("CARGO_PKG_VERSION");
    let path = out.join(format!("skep_{version}_{architecture}.deb"));

    let options: String = content
        .files
        .iter()
        .filter(|file| file.path.starts_with("etc/"))
        .map(|file| format!("/{}\n", file.path))
        .collect();
    let control = |name: &str, mode, data| InstalledFile { path: name.to_owned(), mode, data };
    let mut files = vec![
        control("control", 0o644, fields(content, needs, architecture).into_bytes()),
        control("conffiles", 0o644, options.into_bytes()),
    ];
    for name in SCRIPTS {
        let path = workspace.join("deploy/debian").join(name);
        let script = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        files.push(control(name, 0o755, script));
    }
    let members = [
        ("debian-binary", b"2.0\n".to_vec()),
        ("control.tar.gz", archive(Vec::new(), "./", files.iter().map(with_path))?),
        ("data.tar.gz", archive(Vec::new(), "./", content.files.iter().map(with_path))?),
    ];
    let file = File::create(&path).with_context(|| format!("cannot create {}", path.display()))?;
    let mut package = ar::Builder::new(file);
    for (name, data) in members {
        let mut header = ar::Header::new(name.into(), data.len() as u64);
        header.set_mode(0o100_644);
        package.append(&header, &*data)?;
    }
    package.into_inner()?.sync_all()?;
    Ok(path)
}

fn with_path(file: &InstalledFile) -> (&str, &InstalledFile) {
    (&file.path, file)
}

fn fields(content: &Content, needs: &Needs, architecture: &str) -> String {
    let kib = content.files.iter().map(|file| file.data.len().div_ceil(1024)).sum::<usize>();
    let libgcc = if needs.libgcc { ", libgcc-s1" } else { "" };
    format!(
        "Package: skep
Version: {}
Architecture: {architecture}
Maintainer: Skep <skep@skep.invalid>
Installed-Size: {kib}
Depends: libc6 (>= {}){libgcc}, nftables
Recommends: ca-certificates, iproute2, restic
Section: admin
Priority: optional
Description: control plane of a container swarm
 Managers that replicate the desired state of a cluster by Raft, and schedule
 services on Docker Engines, which join with 'docker swarm join'.
 .
 skepd is the daemon, and skep the operator's command line.
",
        env!("CARGO_PKG_VERSION"),
        needs.glibc_version(),
    )
}
