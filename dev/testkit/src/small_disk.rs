//! File systems that a test can fill or break.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    command::run,
    requirements::{missing, skipped},
};

/// A tmpfs of 256 KiB. Dropping it unmounts it.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Creates the folder, and mounts the disk there. `None` if the test is skipped.
    pub fn mount(folder: &Path) -> Option<SmallDisk> {
        if skipped(missing("tests with a small disk", &["mount", "umount"])) {
            return None;
        }
        fs::create_dir_all(folder).unwrap();
        let mounted = run(Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=256k", "tmpfs"])
            .arg(folder));
        // In a container, even root may be unable to mount.
        let refusal = mounted.err().map(|error| format!("skipped: {error}"));
        (!skipped(refusal)).then(|| SmallDisk(folder.to_owned()))
    }

    /// Uses up the free space.
    pub fn fill(&self) {
        fs::write(self.0.join("filler"), vec![1; 1 << 20]).unwrap_err();
    }

    /// Makes all further changes fail.
    pub fn make_read_only(&self) {
        run(Command::new("mount").args(["-o", "remount,ro"]).arg(&self.0)).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = run(Command::new("umount").arg("--lazy").arg(&self.0));
    }
}

/// An ext4 file system whose device can begin to fail. Writes then still reach the page cache, so
/// only a sync reports the failure. Dropping it unmounts it.
pub struct FailingDisk {
    folder: PathBuf,
    /// Has the sparse file of the device.
    device: SmallDisk,
}

impl FailingDisk {
    /// Creates the folder, and mounts the disk there. `None` if the test is skipped.
    pub fn mount(folder: &Path) -> Option<FailingDisk> {
        if skipped(missing("tests with a failing disk", &["mkfs.ext4"])) {
            return None;
        }
        let device = SmallDisk::mount(&folder.with_extension("device"))?;
        let image = device.0.join("image");
        let options = ["-q", "-b", "4096", "-O", "^has_journal,^resize_inode"];
        run(Command::new("mkfs.ext4").args(options).arg(&image).arg("100M")).unwrap();
        fs::create_dir_all(folder).unwrap();
        let mounted =
            run(Command::new("mount").args(["-o", "loop,noinit_itable"]).arg(image).arg(folder));
        let refusal = mounted.err().map(|error| format!("skipped: {error}"));
        (!skipped(refusal)).then(|| FailingDisk { folder: folder.to_owned(), device })
    }

    /// Makes the device fail: from now on, it refuses writes to blocks that it does not have yet.
    pub fn fail(&self) {
        run(Command::new("sync").arg("--file-system").arg(&self.folder)).unwrap();
        self.device.fill();
    }
}

impl Drop for FailingDisk {
    fn drop(&mut self) {
        let _ = run(Command::new("umount").arg("--lazy").arg(&self.folder));
    }
}
