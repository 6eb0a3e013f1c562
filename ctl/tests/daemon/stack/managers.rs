//! Managers of any version with simulated workers, and a folder for commands.

use std::{
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use skep_agent::fleet::{Fleet, FleetOptions};
use skep_testkit::{
    command::NO_IMAGE_LOOKUPS,
    skepd_process::{SETTLE_LIMIT, Skepd},
};
use tokio::task::block_in_place;

use crate::daemon::skepd::{SKEP, programs, text};

/// A database, its migration and a web service, all of version `V`. `START` is how long a task
/// takes to start.
const FILE: &str = "
x-service: &service
  image: app:${V}
  labels: {skep.sim: 'start=${START:-0s}'}
  deploy: {update_config: {monitor: 50ms}}
services:
  db: *service
  migrate:
    image: sim:${V}
    labels: {skep.sim: 'run=${START:-10ms}'}
    depends_on: [db]
    deploy: {mode: replicated-job}
  web: {<<: *service, depends_on: {migrate: {condition: service_completed_successfully}}}
";

/// This version of `skepd`.
pub fn skepd() -> PathBuf {
    programs().join("skepd")
}

/// Joins two simulated workers.
pub async fn workers(managers: &[Skepd]) -> Fleet {
    let token = managers[0].keys().await.unwrap().worker_join_token.parse().unwrap();
    let addrs = managers.iter().map(|manager| manager.addr().to_string()).collect();
    let fleet = Fleet::join(FleetOptions::new(addrs, token), 2).await.unwrap();
    fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();
    fleet
}

/// A `skep` that talks to one manager, in a folder with `compose.yaml`.
pub struct Operator {
    program: PathBuf,
    socket: PathBuf,
    folder: tempfile::TempDir,
}

impl Operator {
    /// With this version of `skep`.
    pub fn new(manager: &Skepd) -> Operator {
        Operator::with(Path::new(SKEP), manager)
    }

    pub fn with(program: &Path, manager: &Skepd) -> Operator {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("compose.yaml"), FILE).unwrap();
        Operator { program: program.to_owned(), socket: manager.control(), folder }
    }

    /// A command, whose words are separated by spaces.
    pub fn command(&self, words: &str) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(words.split(' '))
            .env_clear()
            .env("SKEP_SOCKET", &self.socket)
            .envs(NO_IMAGE_LOOKUPS);
        command
            .current_dir(self.folder.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// Writes a file into the folder.
    pub fn write(&self, name: &str, content: &str) {
        std::fs::write(self.folder.path().join(name), content).unwrap();
    }

    /// The command that deploys a version.
    pub fn deploy(&self, stack: &str, version: usize) -> Command {
        let mut command = self.command(&format!("stack deploy --quiet -c compose.yaml {stack}"));
        command.env("V", version.to_string());
        command
    }

    /// The output of a command that must succeed.
    pub fn run(&self, words: &str) -> String {
        succeeded(block_in_place(|| self.command(words).output()))
    }

    /// Checks that all services of a stack have one version, and returns it.
    pub fn version(&self, stack: &str) -> usize {
        let images = self.run(&format!("stack services --format {{{{.Image}}}} {stack}"));
        let versions: Vec<usize> =
            images.lines().map(|image| image[4..].parse().unwrap()).collect();
        assert_eq!(versions, [versions[0]; 3], "{images}");
        versions[0]
    }

    /// The number and the state of each deployment.
    pub fn history(&self, stack: &str) -> String {
        self.run(&format!("stack history --format {{{{.ID}}}}:{{{{.Status}}}} {stack}"))
            .replace('\n', " ")
    }
}

/// The standard output of a command that must have succeeded.
pub fn succeeded(output: std::io::Result<Output>) -> String {
    let output = output.unwrap();
    assert!(
        output.status.success(),
        "{}{}",
        text(&output),
        String::from_utf8_lossy(&output.stderr)
    );
    text(&output)
}
