//! Creates an image without a registry: a file system with a static busybox.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use super::HostsError;
use crate::command::{CommandError, run};

/// The path of the static busybox.
const BUSYBOX: &str = "/bin/busybox";

/// Imports the image with `docker`, and returns its ID.
pub fn import_busybox(docker: Command, dir: &Path, name: &str) -> Result<String, HostsError> {
    let commands = run(Command::new(BUSYBOX).arg("--list"))?;
    file_system(dir, commands.lines())
        .map_err(|source| HostsError::Prepare { path: dir.to_owned(), source })?;
    let mut tar = Command::new("tar");
    let tar = tar.arg("-C").arg(dir).args(["-c", "."]).stdout(Stdio::piped()).spawn();
    let mut tar = tar.map_err(|source| CommandError::Run { program: "tar".into(), source })?;
    let mut docker = docker;
    docker.args(["import", "-", name]);
    if let Some(archive) = tar.stdout.take() {
        docker.stdin(archive);
    }
    let id = run(&mut docker);
    tar.wait().map_err(|source| CommandError::Run { program: "tar".into(), source })?;
    Ok(id?.trim().to_owned())
}

fn file_system<'a>(dir: &Path, commands: impl Iterator<Item = &'a str>) -> io::Result<()> {
    let bin: PathBuf = dir.join("bin");
    fs::create_dir_all(&bin)?;
    fs::create_dir_all(dir.join("etc"))?;
    fs::create_dir_all(dir.join("tmp"))?;
    fs::copy(BUSYBOX, bin.join("busybox"))?;
    for command in commands.filter(|command| *command != "busybox") {
        match symlink("busybox", bin.join(command)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
