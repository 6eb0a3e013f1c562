//! Released versions: a folder for each, with its programs, and state folders with recorded output.

use std::{
    fs::{self, File, Permissions},
    io::Write as _,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Mutex,
};

use serde_json::Value;

use crate::{packages, requirements::skipped, skepd_process::Skepd};

/// The folder with the released versions.
const VARIABLE: &str = "SKEP_TEST_RELEASED";

/// A released version.
pub struct Release {
    folder: PathBuf,
    /// Its unpacked programs.
    programs: PathBuf,
}

/// All released versions; empty if the tests are skipped.
pub fn releases() -> Vec<Release> {
    let Some(folder) = std::env::var_os(VARIABLE) else {
        skipped(Some(format!("skipped: {VARIABLE} does not name the folder of released versions")));
        return Vec::new();
    };
    let folder = PathBuf::from(folder);
    let entries = fs::read_dir(&folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
    let folders = entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_dir());
    let releases: Vec<Release> = folders.map(Release::unpack).collect();
    assert!(!releases.is_empty(), "{} holds no released version", folder.display());
    releases
}

impl Release {
    /// Unpacks the programs once for all runs, beside the running test.
    fn unpack(folder: PathBuf) -> Release {
        static UNPACKING: Mutex<()> = Mutex::new(());
        let _one_at_a_time = UNPACKING.lock();
        let all = std::env::current_exe().unwrap().with_file_name("released");
        let version = folder.file_name().unwrap().to_string_lossy();
        let programs = packages::installed(&all, &version, |programs| {
            for name in ["skepd", "skep"] {
                let packed = folder.join(format!("{name}-x86_64-linux.xz"));
                let unpacked = File::create(programs.join(name)).unwrap();
                run(Command::new("xz").arg("-dc").arg(&packed).stdout(unpacked));
                fs::set_permissions(programs.join(name), Permissions::from_mode(0o755)).unwrap();
            }
            Ok(())
        });
        Release { programs: programs.expect("unpacking panics if it fails"), folder }
    }

    /// The name of its folder.
    pub fn name(&self) -> &str {
        self.folder.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    /// Its `skepd`.
    pub fn skepd(&self) -> PathBuf {
        self.programs.join("skepd")
    }

    /// Its `skep`.
    pub fn skep_program(&self) -> PathBuf {
        self.programs.join("skep")
    }

    /// The output of its `skep` for a daemon of any version.
    pub fn skep(&self, daemon: &Skepd, arguments: &[&str]) -> String {
        self.skep_with_input(daemon, arguments, "")
    }

    /// Like [`skep`](Self::skep), with standard input.
    pub fn skep_with_input(&self, daemon: &Skepd, arguments: &[&str], input: &str) -> String {
        let mut command = Command::new(self.skep_program());
        command.args(arguments).env("SKEP_SOCKET", daemon.control());
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // A command that reads no input may have exited already.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        let output = child.wait_with_output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "skep {}: {errors}", arguments.join(" "));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Replaces `state` by one of its state folders.
    pub fn unpack_state(&self, kind: &str, state: &Path) {
        fs::remove_dir_all(state).unwrap();
        fs::create_dir(state).unwrap();
        let archive = self.folder.join(kind).join("state.tar.xz");
        run(Command::new("tar").arg("-C").arg(state).arg("-xJf").arg(archive));
    }

    /// The path of a file that was recorded with one of its state folders.
    pub fn file(&self, kind: &str, name: &str) -> PathBuf {
        self.folder.join(kind).join(name)
    }

    /// A file that was recorded with one of its state folders.
    pub fn recorded(&self, kind: &str, name: &str) -> String {
        let path = self.file(kind, name);
        fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
    }
}

/// Parses consecutive JSON values, as `ls --format json` prints them.
pub fn json_values(text: &str) -> Vec<Value> {
    let values = serde_json::Deserializer::from_str(text).into_iter();
    values.collect::<Result<_, _>>().unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn run(command: &mut Command) {
    let status = command.status().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(status.success(), "{command:?}: {status}");
}
