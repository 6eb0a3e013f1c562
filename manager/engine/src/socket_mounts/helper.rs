//! Replaces a mount in a running container. Only a process with a single thread can enter a mount
//! namespace, so the daemon runs its own program for this.

use std::{
    fs::{self, File},
    os::{
        fd::{AsFd as _, AsRawFd, OwnedFd},
        unix::fs::FileTypeExt as _,
    },
    path::PathBuf,
    process::{Command, ExitCode},
};

use skep_host::errln;

use rustix::{
    fs::CWD,
    io::Errno,
    mount::{
        MountFlags, MountPropagationFlags, MoveMountFlags, OpenTreeFlags, UnmountFlags,
        mount_change, mount_remount, move_mount, open_tree, unmount,
    },
    process::fchdir,
    thread::{LinkNameSpaceType, move_into_link_name_space},
};

use super::{
    obstacle::{Obstacle, cannot},
    process::Process,
    sockets::is_same_file,
};

/// The name of the hidden subcommand.
pub const SUBCOMMAND: &str = "replace-socket";

/// The arguments of the subcommand.
#[derive(Debug, clap::Args)]
pub struct Replacement {
    pub(super) container_id: String,
    pub(super) pid: u32,
    /// The socket on the host.
    pub(super) source: PathBuf,
    /// The mount point in the container.
    pub(super) target: PathBuf,
    #[arg(long)]
    pub(super) read_only: bool,
    /// Only check that the mount can be replaced.
    #[arg(long)]
    pub(super) dry_run: bool,
}

impl Replacement {
    /// Runs the subcommand in a child process, and waits for it.
    pub(super) fn run_in_child(&self) -> Result<(), Obstacle> {
        // This path also works after an upgrade has replaced the program's file.
        let output = Command::new("/proc/self/exe")
            .env_clear()
            .arg(SUBCOMMAND)
            .args(self.read_only.then_some("--read-only"))
            .args(self.dry_run.then_some("--dry-run"))
            .args(["--", &self.container_id, &self.pid.to_string()])
            .args([&self.source, &self.target])
            .output()
            .map_err(cannot("start a helper process"))?;
        match String::from_utf8_lossy(&output.stderr).trim() {
            _ if output.status.success() => Ok(()),
            "" => Err(Obstacle::Helper(format!("the helper process ended with {}", output.status))),
            text => Err(Obstacle::Helper(text.to_owned())),
        }
    }

    /// Runs the helper subcommand. Call this before any thread is started.
    pub fn main(&self) -> ExitCode {
        let Err(obstacle) = self.replace() else { return ExitCode::SUCCESS };
        errln!("{obstacle}");
        ExitCode::FAILURE
    }

    fn replace(&self) -> Result<(), Obstacle> {
        let process = Process::of(&self.container_id, self.pid)?;
        let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
        let new = open_tree(CWD, &self.source, flags).map_err(cannot("create a mount"))?;
        enter(&process)?;
        let old = process.resolve(&self.target)?;
        check_mount(&process, &old)?;
        if self.dry_run {
            return Ok(());
        }
        // From Linux 6.5 on, the container always has one of the two sockets.
        match attach(&new, &old, MoveMountFlags::MOVE_MOUNT_BENEATH) {
            Ok(()) => detach(&old)?,
            // An older kernel, or a deleted socket. Mounting on top is no alternative: the kernel
            // removes such a mount when the socket below it is deleted.
            Err(Errno::INVAL | Errno::NOENT) => {
                detach(&old)?;
                attach(&new, &process.resolve(&self.target)?, MoveMountFlags::empty())
                    .map_err(cannot("mount the socket"))?;
            }
            Err(error) => return Err(cannot("mount the socket")(error)),
        }
        if self.read_only {
            mount_remount(path_of(&new), MountFlags::BIND | MountFlags::RDONLY, "")
                .map_err(cannot("make the mount read-only"))?;
        }
        // The new mount has inherited the propagation of the host's.
        mount_change(path_of(&new), MountPropagationFlags::PRIVATE)
            .map_err(cannot("make the mount private"))
    }
}

/// Enters the mount namespace of a process. The working directory is then the host's `/proc/self`,
/// because the container controls all absolute paths.
fn enter(process: &Process) -> Result<(), Obstacle> {
    let failed = cannot("enter its mount namespace");
    let own = File::open("/proc/self").map_err(&failed)?;
    let namespace = process.open("ns/mnt").map_err(&failed)?;
    let identity = namespace.metadata().map_err(&failed)?;
    let mut hosts = ["/proc/1/ns/mnt", "/proc/self/ns/mnt"].into_iter().flat_map(fs::metadata);
    if hosts.any(|host| is_same_file(&host, &identity)) {
        return Err(Obstacle::HostNamespace);
    }
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Mount))
        .and_then(|()| fchdir(own))
        .map_err(|error| failed(error.into()))
}

/// Returns a path to an open file, for system calls that take no descriptor. It is valid after
/// [`enter`].
fn path_of(file: &impl AsRawFd) -> String {
    format!("fd/{}", file.as_raw_fd())
}

fn attach(mount: &OwnedFd, target: &File, flags: MoveMountFlags) -> Result<(), Errno> {
    let by_descriptor =
        MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    move_mount(mount, "", target, "", flags | by_descriptor)
}

fn detach(mount: &File) -> Result<(), Obstacle> {
    unmount(path_of(mount), UnmountFlags::DETACH).map_err(cannot("unmount the old socket"))
}

/// Checks that a file is a mounted socket, and that replacing it affects only the container.
fn check_mount(process: &Process, file: &File) -> Result<(), Obstacle> {
    let failed = cannot("read its mounts");
    if !file.metadata().map_err(&failed)?.file_type().is_socket() {
        return Err(Obstacle::OtherFile);
    }
    let info = fs::read_to_string(format!("fdinfo/{}", file.as_raw_fd())).map_err(&failed)?;
    let id = info.lines().find_map(|line| line.strip_prefix("mnt_id:")).unwrap_or_default();
    match has_shared_parent(&process.read("mountinfo").map_err(&failed)?, id.trim()) {
        Some(false) => {}
        Some(true) => return Err(Obstacle::SharedParent),
        None => return Err(Obstacle::OtherFile),
    }
    // A security policy may allow mounting but not unmounting, and then mounts would pile up. An
    // open mount is busy, so this call changes nothing.
    match unmount(path_of(file), UnmountFlags::EXPIRE) {
        Ok(()) | Err(Errno::BUSY | Errno::AGAIN) => Ok(()),
        Err(error) => Err(cannot("unmount the old socket")(error)),
    }
}

/// Whether a mount is inside a shared volume. A container's root can be shared too, but not with
/// the host.
fn has_shared_parent(mountinfo: &str, id: &str) -> Option<bool> {
    let fields = |id: &str| {
        let line = mountinfo.lines().find(|line| line.split(' ').next() == Some(id))?;
        Some(line.split(' ').take_while(|field| *field != "-").collect::<Vec<_>>())
    };
    let parent = fields(fields(id)?.get(1)?)?;
    let [_, _, _, _, mount_point, _, tags @ ..] = parent.as_slice() else { return None };
    Some(*mount_point != "/" && tags.iter().any(|tag| tag.starts_with("shared:")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shared_volume_propagates_to_the_host() {
        let mountinfo = "\
            10 1 0:50 / / rw shared:7 - overlay overlay rw\n\
            11 10 0:25 /docker.sock /docker.sock rw shared:5 - tmpfs tmpfs rw\n\
            12 10 8:1 /a /a rw shared:1 - ext4 /dev/sda1 rw\n\
            13 12 0:25 /docker.sock /a/docker.sock rw - tmpfs tmpfs rw\n\
            14 10 8:1 /b /b rw master:1 - ext4 /dev/sda1 rw\n\
            15 14 0:25 /docker.sock /b/docker.sock rw - tmpfs tmpfs rw\n";
        let found = ["11", "13", "15", "10", ""].map(|id| has_shared_parent(mountinfo, id));
        assert_eq!(found, [Some(false), Some(true), Some(false), None, None]);
    }
}
