//! Disks of a host that can fill up, and that lose unsynced data in a power cut: ext4 on loop
//! devices. Needs e2fsprogs and Perl.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use rustix::{
    fs::{FallocateFlags, fallocate, major, minor},
    io::Errno,
};

use super::{DockerHost, HostsError};
use crate::command::run;

/// `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`, on the file system of the standard
/// input. In Rust, this call would need unsafe code.
const SHUT_DOWN: &str = r#"my $flags = pack("L", 2); ioctl(STDIN, 0x8004587D, $flags) or die $!"#;
const FILLER: &str = "filler";
const BLOCK_BYTES: u64 = 4096;
/// The kernel frees a loop device some time after the last process of its host has ended.
const DETACH_TIMEOUT: Duration = Duration::from_secs(120);

/// A file system for one folder of a host.
pub struct Disk<'h> {
    host: &'h DockerHost,
    image: PathBuf,
    folder: String,
}

impl<'h> Disk<'h> {
    /// Creates an empty disk for an absolute path below the host's `/var/lib`. Its image is sparse.
    pub fn create(host: &'h DockerHost, folder: &str, gib: u64) -> Result<Disk<'h>, HostsError> {
        let image = host.lib_dir().with_file_name(format!("disk{}", folder.replace('/', "-")));
        let mut mkfs = Command::new("mkfs.ext4");
        mkfs.args(["-q", "-m", "0", "-N", "200000", "-J", "size=16", "-E", "lazy_itable_init=0"]);
        run(mkfs.arg(&image).arg(format!("{gib}G")))?;
        let image = image.canonicalize().map_err(failed_at(&image))?;
        Ok(Disk { host, image, folder: folder.to_owned() })
    }

    /// Mounts the disk. Call it after each boot of the host.
    pub fn mount(&self) -> Result<(), HostsError> {
        // `mount` would reuse the loop device, and with it the file system that was shut down.
        self.host.wait_for("the loop device to be freed", DETACH_TIMEOUT, || {
            let mut devices = fs::read_dir("/sys/block").into_iter().flatten().flatten();
            if devices.any(|device| self.is_on(&device.path())) { Err("in use") } else { Ok(()) }
        })?;
        let script = r#"mkdir -p "$2"; mount -o loop "$1" "$2"; chmod 700 "$2"
            rm -rf "$2/lost+found""#;
        let mut command = self.host.command("sh");
        run(command.args(["-ec", script, "mount"]).arg(&self.image).arg(&self.folder))?;
        Ok(())
    }

    /// Takes all free blocks with one file. A further call takes those that were freed.
    pub fn fill(&self) -> Result<(), HostsError> {
        self.open()?;
        let path = self.path().join(FILLER);
        let file = File::options().create(true).append(true).open(&path);
        let file = file.map_err(failed_at(&path))?;
        let (mut length, mut step) = (file.metadata().map_err(failed_at(&path))?.len(), 1 << 30);
        while step >= BLOCK_BYTES {
            match fallocate(&file, FallocateFlags::empty(), length, step) {
                Ok(()) => length += step,
                Err(Errno::NOSPC) => step /= 2,
                Err(error) => return Err(failed_at(&path)(error.into())),
            }
        }
        Ok(())
    }

    /// Removes the file of [`fill`](Self::fill).
    pub fn make_room(&self) -> Result<(), HostsError> {
        let path = self.path().join(FILLER);
        fs::remove_file(&path).map_err(failed_at(&path))
    }

    /// Opens the folder. Fails if the disk is not mounted there, because a fault would then hit
    /// the file system of the real machine.
    fn open(&self) -> Result<File, HostsError> {
        let path = self.path();
        let folder = File::open(&path).map_err(failed_at(&path))?;
        let device = folder.metadata().map_err(failed_at(&path))?.dev();
        let device = format!("/sys/dev/block/{}:{}", major(device), minor(device));
        if !self.is_on(Path::new(&device)) {
            return Err(failed_at(&path)(io::Error::other("the disk is not mounted")));
        }
        Ok(folder)
    }

    fn is_on(&self, device: &Path) -> bool {
        let file = fs::read_to_string(device.join("loop/backing_file"));
        file.is_ok_and(|file| Path::new(file.trim_end()) == self.image)
    }

    fn path(&self) -> PathBuf {
        format!("/proc/{}/root{}", self.host.init_pid(), self.folder).into()
    }
}

impl DockerHost {
    /// Kills all processes of the host, and drops what they have not synced to these disks.
    pub fn cut_power(&self, disks: &[&Disk<'_>]) -> Result<(), HostsError> {
        // The open folders keep the kernel from unmounting the disks, which would sync them.
        let folders = disks.iter().map(|disk| disk.open()).collect::<Result<Vec<_>, _>>()?;
        self.kill()?;
        for folder in folders {
            run(Command::new("perl").args(["-e", SHUT_DOWN]).stdin(folder))?;
        }
        Ok(())
    }
}

fn failed_at(path: &Path) -> impl Fn(io::Error) -> HostsError {
    move |source| HostsError::Prepare { path: path.to_owned(), source }
}
