//! Released versions: the states that they stored, which are fixtures of this crate, and their
//! programs, which are too large for that.

use std::{
    fs::{self, File, Permissions},
    io::Write as _,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use serde_json::Value;

use crate::{packages, requirements::report_skipped, skepd_process::Skepd};

/// Names a folder with `RELEASE/skepd-x86_64-linux.xz` and `RELEASE/skep-x86_64-linux.xz`.
const VARIABLE: &str = "SKEP_TEST_RELEASED";
/// The releases, oldest first. One that only `SKEP_TEST_RELEASED` has counts as newer than these.
const ORDER: [&str; 8] =
    ["2727fe7", "2c7079a", "0ce8e15", "dbdec68", "77de5bd", "1cac41c7", "af160687", "c0604c8a"];
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/released");

/// The state that a released version stored, and the output of its commands about that state.
pub struct ReleasedState {
    folder: PathBuf,
}

/// The programs of a released version.
pub struct Release {
    /// The state that the release stored.
    pub state: ReleasedState,
    programs: PathBuf,
}

/// The states of all released versions, also of those that only `SKEP_TEST_RELEASED` has.
pub fn states() -> Vec<ReleasedState> {
    let mut states = states_in(Path::new(FIXTURES));
    if let Some(folder) = std::env::var_os(VARIABLE) {
        let mut others = states_in(Path::new(&folder));
        others.retain(|other| states.iter().all(|known| known.name() != other.name()));
        states.extend(others);
    }
    states
}

/// The programs of the release before this version: the only ones that work together with it.
/// Without them, says that the test is skipped.
pub fn previous_release() -> Option<Release> {
    release(states().last()?.name())
}

/// Like [`previous_release`], for the release of this commit.
pub fn release(name: &str) -> Option<Release> {
    let Some(folder) = std::env::var_os(VARIABLE) else {
        report_skipped(&format!("skipped: released programs need {VARIABLE}"));
        return None;
    };
    let state = states().into_iter().find(|state| state.name() == name);
    Some(Release::unpack(Path::new(&folder), state.expect("it is the commit of a release")))
}

/// The releases that have recorded a real machine and its repository. Those contain an image, so
/// only `SKEP_TEST_RELEASED` has them. Without it, says that the test is skipped.
pub fn with_repository() -> Vec<ReleasedState> {
    let Some(folder) = std::env::var_os(VARIABLE) else {
        report_skipped(&format!("skipped: released repositories need {VARIABLE}"));
        return Vec::new();
    };
    let mut states = states_in(Path::new(&folder));
    states.retain(|state| state.folder.join("repository").is_dir());
    assert!(!states.is_empty(), "no release in {VARIABLE} has a folder 'repository'");
    states
}

fn states_in(folder: &Path) -> Vec<ReleasedState> {
    let entries = fs::read_dir(folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
    let folders = entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_dir());
    let mut states: Vec<_> = folders.map(|folder| ReleasedState { folder }).collect();
    assert!(!states.is_empty(), "{} holds no released version", folder.display());
    states.sort_by_key(|state| {
        ORDER.iter().position(|name| *name == state.name()).unwrap_or(ORDER.len())
    });
    states
}

impl Release {
    /// Unpacks the programs once for all runs of a build, beside the running test.
    fn unpack(folder: &Path, state: ReleasedState) -> Release {
        let all = std::env::current_exe().unwrap().with_file_name("released");
        let programs = packages::installed(&all, state.name(), |programs| {
            for name in ["skepd", "skep"] {
                let packed = folder.join(state.name()).join(format!("{name}-x86_64-linux.xz"));
                let unpacked = File::create(programs.join(name)).unwrap();
                run(Command::new("xz").arg("-dc").arg(&packed).stdout(unpacked));
                fs::set_permissions(programs.join(name), Permissions::from_mode(0o755)).unwrap();
            }
            Ok(())
        });
        Release { programs: programs.expect("unpacking panics if it fails"), state }
    }

    /// The commit of the release.
    pub fn name(&self) -> &str {
        self.state.name()
    }

    /// Returns the path of the release's `skepd`.
    pub fn skepd(&self) -> PathBuf {
        self.programs.join("skepd")
    }

    /// Returns the path of the release's `skep`.
    pub fn skep_program(&self) -> PathBuf {
        self.programs.join("skep")
    }

    /// The output of its `skep` for a daemon of any version.
    pub fn skep(&self, daemon: &Skepd, arguments: &[&str]) -> String {
        run_skep(&self.skep_program(), daemon, arguments, "")
    }
}

impl ReleasedState {
    /// The commit of the release.
    pub fn name(&self) -> &str {
        self.folder.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    /// Whether the release has `skep stack`.
    pub fn has_stacks(&self) -> bool {
        self.file("open", "shop.yaml").exists()
    }

    /// Whether the release has users, and enforces their rights.
    pub fn has_users(&self) -> bool {
        self.file("open", "users.json").exists()
    }

    /// Whether the release has pinned volumes, certificates and receivers.
    pub fn has_volumes(&self) -> bool {
        self.file("open", "volumes.json").exists()
    }

    /// Whether the release has `skep up`, and keeps the files of projects.
    pub fn has_projects(&self) -> bool {
        self.file("open", "stack-files.txt").exists()
    }

    /// Whether the release stores the variables of projects.
    pub fn has_variables(&self) -> bool {
        self.file("open", "env.txt").exists()
    }

    /// Whether the release stores the origins of values, holders' labels and SSH addresses.
    pub fn has_origins(&self) -> bool {
        self.recorded("open", "service.json").contains("home_vpn")
    }

    /// Replaces `state` by one of its state folders.
    pub fn unpack_state(&self, kind: &str, state: &Path) {
        self.unpack(kind, "state.tar.xz", state);
    }

    /// Replaces or creates `folder`, with the content of a recorded archive.
    pub fn unpack(&self, kind: &str, archive: &str, folder: &Path) {
        if folder.exists() {
            fs::remove_dir_all(folder).unwrap();
        }
        fs::create_dir(folder).unwrap();
        run(Command::new("tar").arg("-C").arg(folder).arg("-xJf").arg(self.file(kind, archive)));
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

/// The output of a `skep` of any version, which must succeed.
pub fn run_skep(program: &Path, daemon: &Skepd, arguments: &[&str], input: &str) -> String {
    let mut command = Command::new(program);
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

/// Parses consecutive JSON values, as `ls --format json` prints them.
pub fn json_values(text: &str) -> Vec<Value> {
    let values = serde_json::Deserializer::from_str(text).into_iter();
    values.collect::<Result<_, _>>().unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn run(command: &mut Command) {
    let status = command.status().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(status.success(), "{command:?}: {status}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_recorded_release_has_its_place_in_the_order() {
        let recorded = states_in(Path::new(FIXTURES));
        assert_eq!(recorded.iter().map(ReleasedState::name).collect::<Vec<_>>(), ORDER);
    }
}
