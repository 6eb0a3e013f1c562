//! Installs clients from package registries, once for all runs, below the build folder.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use skep_testkit::{
    command::{CommandError, run},
    packages::{self, pip},
};

/// The folder with Python packages, for `PYTHONPATH`; `None` if they cannot be had and not all
/// tests are required.
pub fn python_packages(name: &str, packages: &[&str]) -> Option<PathBuf> {
    packages::python_packages(&folder(), name, packages)
}

/// The folder with a Python package's source archive, unpacked as far as `part`.
pub fn python_source(package: &str, part: &str) -> Option<PathBuf> {
    installed(&format!("{package}-source"), |dir| {
        let download = ["--no-deps", "--no-binary=:all:", "--dest"];
        run(pip("download").args(download).arg(dir).arg(package))?;
        let name = package.replace("==", "-");
        let archive = dir.join(format!("{name}.tar.gz"));
        let unpack = ["--strip-components=1", "--file"];
        let mut tar = Command::new("tar");
        tar.arg("--extract").args(unpack).arg(archive).arg("--directory").arg(dir);
        run(tar.arg(format!("{name}/{part}")))?;
        Ok(())
    })
}

/// The folder in which a Node.js package can be required.
pub fn node_package(package: &str) -> Option<PathBuf> {
    packages::node_packages(&folder(), package, &[package])
}

fn installed(
    name: &str,
    install: impl FnOnce(&Path) -> Result<(), CommandError>,
) -> Option<PathBuf> {
    packages::installed(&folder(), name, install)
}

pub fn folder() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients")
}
