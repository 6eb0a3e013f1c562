//! File systems with faults, each mounted in its own namespace, which ends with its processes.

use std::{
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use skep_testkit::requirements::{missing, skipped};

/// Runs the mount commands in `$1` for the folder `$2`, reports success, and keeps the namespace
/// alive.
const HOLD: &str = r#"set -e; eval "$1"; echo mounted; exec cat"#;

/// A folder with another file system, visible to processes that enter the namespace.
pub struct Mount {
    sleeper: Child,
}

impl Mount {
    /// Runs these commands, with the folder in `$2`. `None` if the test is skipped, because only
    /// root may mount.
    pub fn new(commands: &str, folder: &Path) -> Option<Mount> {
        if skipped(missing("tests that mount", &["unshare", "mount"])) {
            return None;
        }
        let mut sleeper = Command::new("unshare")
            .args(["--mount", "sh", "-c", HOLD, "hold", commands])
            .arg(folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        BufReader::new(sleeper.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "mounted\n", "{commands}");
        Some(Mount { sleeper })
    }

    /// The command that runs a program in the namespace.
    pub fn enter(&self) -> String {
        format!("nsenter --mount=/proc/{}/ns/mnt", self.sleeper.id())
    }

    /// The path of a file in the namespace, as seen by this process.
    pub fn path(&self, path: &Path) -> PathBuf {
        let root = PathBuf::from(format!("/proc/{}/root", self.sleeper.id()));
        root.join(path.strip_prefix("/").unwrap())
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // An error means that it has exited already.
        let _ = self.sleeper.kill();
        let _ = self.sleeper.wait();
    }
}
