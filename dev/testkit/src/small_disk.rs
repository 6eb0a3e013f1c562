//! A file system that a test can fill.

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
