//! A host with a real engine, on which shell commands run.

use std::{path::Path, time::Instant};

use skep_testkit::{
    command::run,
    docker_hosts::{DockerHost, HostProcess},
};

/// The busybox image of a machine. A pull fails at once, so engines use their local copy.
pub const IMAGE: &str = "127.0.0.1:1/busybox:latest";

/// A host, and the folder of the programs.
#[derive(Clone, Copy)]
pub struct Machine<'m>(pub &'m DockerHost, pub &'m Path);

impl Machine<'_> {
    /// Starts `skepd` with the engine, and does not wait for it.
    pub fn start_skepd(&self, program: &Path) -> anyhow::Result<HostProcess> {
        let log = self.0.log_path().with_file_name("skepd.log");
        Ok(HostProcess::spawn(
            self.0.command(program).arg("--engine=unix:///var/run/docker.sock"),
            &log,
        )?)
    }

    /// What a line prints.
    pub fn sh(&self, line: &str) -> anyhow::Result<String> {
        let line = format!("PATH=\"$0:$PATH\"; cd /var/lib; {line}");
        Ok(run(self.0.command("bash").args(["-o", "pipefail", "-c", &line]).arg(self.1))?
            .trim()
            .to_owned())
    }

    /// The seconds that a line takes, and what it prints.
    pub fn timed(&self, line: &str) -> anyhow::Result<(f64, String)> {
        let started = Instant::now();
        self.sh(line).map(|printed| (started.elapsed().as_secs_f64(), printed))
    }

    /// A line of the status of its skepd, such as `VmRSS`.
    pub fn memory(&self, field: &str) -> anyhow::Result<String> {
        self.sh(&format!(
            "awk '/{field}/ {{ printf \"%.1f MiB\", $2 / 1024 }}' /proc/$(pgrep -x skepd)/status"
        ))
    }
}
