//! A manager that `docker` commands go to, with an engine as its worker.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use skep_testkit::docker_hosts::DockerHost;
use tempfile::TempDir;

use super::blank::blank;

/// The files that commands use.
const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/docker/api/files");
/// Seconds for one command; those that wait for tasks take a few.
const COMMAND_SECONDS_MAX: &str = "60";

pub struct Side {
    environment: Vec<(&'static str, String)>,
    /// Names of this side, and what stands for them.
    names: Vec<(String, &'static str)>,
    dir: TempDir,
}

impl Side {
    /// `socket` is that of the manager's Docker API; `image` is the id of the image that the worker
    /// has.
    pub fn new(socket: &Path, manager: &str, addr: &str, worker: &DockerHost, image: &str) -> Side {
        let unix = |path: &Path| format!("unix://{}", path.display());
        let dir = TempDir::new().unwrap();
        // Tables cut the image's id short.
        let short_image = &image[..image.len().min("sha256:0123456789ab".len())];
        Side {
            environment: vec![
                ("DOCKER_HOST", unix(socket)),
                ("WORKER", unix(&worker.socket())),
                ("ADDR", addr.to_owned()),
                ("NODE", worker.name().to_owned()),
                ("IMAGE", image.to_owned()),
                ("HOME", dir.path().display().to_string()),
            ],
            names: vec![
                (image.to_owned(), "<image>"),
                (short_image.to_owned(), "<image>"),
                (worker.name().to_owned(), "<worker>"),
                (manager.to_owned(), "<manager>"),
                (addr.to_owned(), "<address>"),
            ],
            dir,
        }
    }

    /// Puts the files of the commands in place.
    pub fn reset(&self) {
        for file in fs::read_dir(FILES).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), self.dir.path().join(file.file_name())).unwrap();
        }
    }

    /// Runs a line in a shell, with this `docker`. Gives the exit code and what was printed, in
    /// lines.
    pub fn run(&self, docker: &Path, line: &str) -> Vec<String> {
        let mut path: Vec<PathBuf> = docker.parent().map(Path::to_owned).into_iter().collect();
        path.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
        let mut command = Command::new("timeout");
        command
            .args([COMMAND_SECONDS_MAX, "sh", "-c", line])
            .env("PATH", std::env::join_paths(path).unwrap())
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .current_dir(self.dir.path())
            .stdin(Stdio::null());
        let mut output = command.output().unwrap();
        // The manager changed the object between the client's reading and writing it. Users run the
        // command again.
        while String::from_utf8_lossy(&output.stderr).contains("update out of sequence") {
            output = command.output().unwrap();
        }
        let mut lines = vec![format!("exit code {}", output.status.code().unwrap_or(-1))];
        for (stream, bytes) in [("stdout", output.stdout), ("stderr", output.stderr)] {
            let text = blank(&String::from_utf8_lossy(&bytes), &self.names);
            lines.extend(text.lines().map(|line| format!("{stream}: {line}")));
        }
        lines
    }
}
